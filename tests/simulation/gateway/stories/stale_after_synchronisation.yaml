# A reading that became stale after the synchronisation kept its wrong time, but lost the mark.
seed: 194
site:
  plc: {}
  cloud: {}
steps:
  - gateway power_cut 0 clock_behind
  - wait 3
  - disk fill
  - wait 5
  - clock synchronise
  - wait 15
