# A reload waits until the Modbus server has responded to a write.
seed: 50179
site:
  plc: {scan: 3}
  actuator: {}
  commands: {dnp3: true, modbus: true}
steps:
  - wait 0.4
  - wait 3
  - commands send cloud b0=1 c1=1
  - actuator pause 0.004
  - commands send modbus c0=0 c1=0 b0=1 b1=0 b2=0
  - commands send modbus c0=1
  - actuator pause 0.001
  - actuator retune
  - wait 20
  - wait 3
  - actuator lose_response
  - commands resend 2
  - wait 20
  - wait 3
