# A full disk interrupts the events from before the start. The rest of them operates no breaker.
seed: 71341
site:
  plc: {}
  cloud: {full: thin, keep: 30, report: scan_min}
  mes: {}
  history: {}
  follower: {}
  bay: {}
steps:
  - wait 12
  - bay goes refuse
  - bay flip
  - follower pause 0.02
  - gateway power_cut 20 clock_behind
  - wait 2
  - disk fill
  - bay goes up
  - follower goes refuse
  - bay flip
  - follower pause 0.02
  - bay flip
  - follower pause 0.02
  - follower pause 0.02
  - bay flip
  - follower pause 0.02
  - gateway reload
  - wait 5
  - follower goes up
  - wait 0.003
  - disk free
  - wait 0.003
  - disk fill
  - wait 2
  - bay flip
  - follower pause 0.3
  - bay flip
  - follower pause 0.3
  - follower trip
  - gateway restart 3
  - wait 0.4
  - gateway power_cut 0
  - wait 5
  - wait 25
