# With a wrong clock, a state preceded the buffered events, which then operated a breaker.
seed: 1
site:
  plc: {}
  follower: {}
  bay: {}
steps:
  - wait 3
  - bay goes refuse
  - bay flip
  - bay flip
  - bay flip
  - gateway power_cut 40 clock_behind
  - wait 1
  - bay goes up
  - wait 12
