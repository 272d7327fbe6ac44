# After a reconnect, a station sent several unacknowledged events again, which reclosed a breaker.
seed: 1
site:
  plc: {}
  follower: {}
  bay: {}
steps:
  - wait 20
  - bay flip
  - follower pause 0.02
  - bay flip
  - follower pause 0.02
  - bay reset
  - wait 5
