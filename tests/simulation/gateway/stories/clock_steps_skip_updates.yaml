# Each clock step skipped an update of a running figure.
seed: 1
site:
  plc: {}
  meter: {}
steps:
  - wait 19.5
  - clock step 3000
  - wait 10
  - clock step 3000
  - wait 10
  - clock synchronise
  - wait 9
