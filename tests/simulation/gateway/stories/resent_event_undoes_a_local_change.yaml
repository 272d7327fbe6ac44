# An event that a station sent again after a reload undid a local change of a switch.
seed: 32
site:
  plc: {}
  disk: {commit: 500ms}
  cloud: {}
  follower: {}
  bay: {}
steps:
  - wait 1
  - bay flip
  - follower pause 0.02
  - follower trip
  - bay retune
  - wait 2
