# After a start on a full disk, the broker kept the good values of the previous run.
seed: 58
site:
  plc: {}
  cloud: {}
steps:
  - wait 2
  - gateway restart 0
  - disk fill
  - wait 34
