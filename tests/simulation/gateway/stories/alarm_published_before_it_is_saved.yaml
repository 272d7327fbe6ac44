# An alarm is published before it is saved. After a power cut in between, the broker must learn that it ended.
seed: 1
site:
  plc: {}
  cloud: {}
  tank: {}
  disk: {commit: 20ms}
steps:
  - wait 5.5
  - tank level 674
  - wait 1.1
  - tank level 59
  - gateway power_cut 3
  - wait 5
