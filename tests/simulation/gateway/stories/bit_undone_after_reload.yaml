# After a reload, a read-modify-write must not undo a confirmed bit that the device does not show yet.
seed: 1
site:
  plc: {}
  cloud: {}
  actuator: {lag: 1.2}
  commands: {}
steps:
  - wait 3
  - commands send cloud b0=1
  - actuator pause 0.1
  - actuator retune
  - actuator pause 0.3
  - commands send cloud b1=1
  - wait 5
