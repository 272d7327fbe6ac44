# The first event with a wrong time was bridged twice: as its copy with the gateway's time, and as itself.
seed: 1
site:
  plc: {}
  follower: {}
  bay: {}
steps:
  - wait 3
  - gateway power_cut 20 clock_behind
  - wait 33
  - bay flip
  - wait 5
