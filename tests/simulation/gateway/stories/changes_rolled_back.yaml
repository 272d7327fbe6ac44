# Trials lost queued events, totals, an alarm, an inhibit and the history.
seed: 0
site:
  pumps: {}
  engineer: {}
  host: {}
  dispatch: {}
  hmi: {}
  archive: {}
steps:
  - wait 3
  - host goes refuse
  - dispatch goes refuse
  - pumps inhibit 1:sp
  - pumps surge 1
  - engineer trial rename 1 p5
  - wait 3
  - hmi command
  - engineer rollback
  - engineer trial scale 1:a 1000 W
  - wait 3
  - archive query
  - engineer rollback
  - engineer try_history none
