# A response says "not yet read", and the events of the previous run follow it. The point must not stay good.
seed: 1
site:
  station: {late: 5}
  centre: {}
  master: {}
steps:
  - wait 3
  - centre goes refuse
  - master goes refuse
  - wait 8.3
  - centre goes up
  - master goes up
  - gateway restart 5
  - wait 0.5
  - wait 12
