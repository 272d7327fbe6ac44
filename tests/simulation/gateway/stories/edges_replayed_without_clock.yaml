# After a boot without a clock, a station's buffered events counted as current and operated a breaker.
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
  - gateway power_cut 40 without_clock
  - wait 1
  - bay goes up
  - wait 12
