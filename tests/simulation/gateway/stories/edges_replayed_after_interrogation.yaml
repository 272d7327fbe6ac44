# Buffered events that followed the response to an interrogation operated a breaker.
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
  - bay flip
  - bay flip
  - wait 20
  - bay goes up
  - wait 30
