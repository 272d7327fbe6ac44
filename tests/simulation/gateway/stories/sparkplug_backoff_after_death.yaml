# After a broker had accepted the NDEATH, the deliberate reconnect waited for the longest backoff.
seed: 10069
site:
  plc: {}
  scada: {}
steps:
  - scada goes hangup
  - gateway restart 0
  - wait 308
  - scada goes up
  - wait 130
