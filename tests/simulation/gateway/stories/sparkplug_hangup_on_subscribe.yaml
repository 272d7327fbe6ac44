# After one hang-up on a SUBSCRIBE, the node no longer subscribed to the echo that it waited for.
seed: 70
site:
  plc: {}
  scada: {version: 3.1.1}
steps:
  - wait 2
  - scada goes hangup
  - wait 5
