# A bridge dropped the edges that arrived during its target's pulse.
seed: 1
site:
  plc: {}
  follower: {}
  bay: {}
steps:
  - wait 3
  - bay flip
  - bay flip
  - bay flip
  - wait 12
