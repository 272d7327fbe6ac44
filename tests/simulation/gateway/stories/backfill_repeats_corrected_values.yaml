# A backfill must not repeat saved values whose times were corrected after the save.
seed: 30305
site:
  plc: {}
  history: {keep: 300}
  meter: {}
steps:
  - wait 12
  - wait 50
  - gateway power_cut 40 without_clock
  - wait 12
  - clock synchronise
  - wait 2
  - gateway restart 0
