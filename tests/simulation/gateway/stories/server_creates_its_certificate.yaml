# An OPC UA server was down, without a reason, while it created its certificate.
seed: 10196
site:
  gateway: {}
  disk: {commit: 20ms}
  clock: {}
  plc: {alarm_lane: true}
  cloud: {}
  mes: {}
  actuator: {}
  operator: {}
  commands: {modbus: true, opcua: true}
steps:
  - gateway power_cut 400
