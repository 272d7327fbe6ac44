# An override that ended while the disk was full raised an exception.
seed: 1
site:
  plc: {}
  actuator: {}
  operator: {}
steps:
  - wait 2
  - operator override substitute sp0 4
  - disk fill
  - wait 8
