# Events that a station buffers while reading is paused must not operate a breaker later.
seed: 1
site:
  plc: {}
  cloud: {}
  follower: {}
  bay: {}
steps:
  - wait 3
  - disk fill
  - wait 25
  - bay flip
  - bay flip
  - bay flip
  - bay flip
  - wait 30
  - disk free
  - wait 12
