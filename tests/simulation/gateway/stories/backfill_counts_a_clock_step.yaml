# After a crash, the backfill counted the time that a clock step had skipped.
seed: 1
site:
  plc: {}
  history: {}
  meter: {}
steps:
  - wait 12
  - clock step 3000
  - wait 12
  - gateway kill
  - wait 25
