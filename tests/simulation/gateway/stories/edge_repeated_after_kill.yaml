# A station sent an unacknowledged event again after a restart, which reclosed a tripped breaker.
seed: 1
site:
  plc: {}
  disk: {commit: 500ms}
  follower: {}
  bay: {}
steps:
  - wait 3
  - bay flip
  - bay goes slow
  - follower pause 0.1
  - bay goes refuse
  - follower trip
  - bay goes up
  - gateway kill 1
  - wait 5
