# Both brokers deliver a command when their line returns, long after it was sent.
seed: 1
site:
  plc: {}
  cloud: {}
  scada: {}
  actuator: {}
  commands: {}
steps:
  - wait 4
  - cloud goes silent
  - scada goes silent
  - commands send cloud sp0=7
  - commands send scada horn=1
  - wait 12
  - cloud goes up
  - scada goes up
  - wait 3
