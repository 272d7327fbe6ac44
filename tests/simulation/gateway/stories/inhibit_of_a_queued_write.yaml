# A write that waited for its Modbus link was sent after its tag had been inhibited.
seed: 1
site:
  plc: {}
  cloud: {}
  actuator: {}
  operator: {}
  commands: {}
steps:
  - wait 3
  - actuator lose_response
  - commands send cloud c1=1
  - actuator pause 0.1
  - commands send cloud c0=1
  - actuator pause 0.1
  - operator override inhibit c0
  - wait 5
