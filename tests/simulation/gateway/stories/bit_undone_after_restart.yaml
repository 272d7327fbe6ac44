# A read-modify-write just after a restart undid a confirmed bit that the device did not show yet.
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
  - gateway restart
  - actuator pause 0.3
  - commands send cloud b1=1
  - wait 5
