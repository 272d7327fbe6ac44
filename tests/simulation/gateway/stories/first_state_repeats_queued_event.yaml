# The queued event arrives, a response says "not yet read", and then the device's first state equals that event.
# Neither the feed nor a deadband may omit it.
seed: 1
site:
  station: {late: 2.5}
  centre: {threshold: 0.5}
  master: {deadband: 0.5}
steps:
  - wait 3
  - centre goes refuse
  - master goes refuse
  - wait 8.3
  - centre goes up
  - master goes up
  - gateway restart 2
  - wait 0.1
  - centre reset
  - master reset
  - wait 4.5
  - wait 5
