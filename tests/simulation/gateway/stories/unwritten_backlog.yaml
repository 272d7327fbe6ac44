# A backlog that the full disk could not store held back the records that mark values as stale.
seed: 4
site:
  plc: {}
  scada: {}
steps:
  - wait 0.05
  - disk fill
  - wait 34
