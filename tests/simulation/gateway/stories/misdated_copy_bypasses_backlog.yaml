# The copy of a buffered event with a wrong time was not held with the backlog, and operated a breaker.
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
  - bay flip
  - bay flip
  - bay flip
  - bay flip
  - bay flip
  - gateway power_cut 40 clock_behind
  - wait 1
  - bay goes up
  - wait 12
