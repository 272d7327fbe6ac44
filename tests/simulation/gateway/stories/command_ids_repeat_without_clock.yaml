# Generated ids repeated after boots without a clock, so new commands got old responses.
seed: 1
site:
  plc: {}
  actuator: {}
  commands: {modbus: true}
steps:
  - gateway reboot 1 without_clock
  - wait 3
  - commands send modbus sp0=5
  - wait 1
  - gateway reboot 1 without_clock
  - wait 3
  - commands send modbus sp0=5
  - wait 1
