# A rollback sends the values that only the removed rule selected during the trial.
seed: 202946440
site:
  pumps: {}
  engineer: {}
  west: {}
  hook: {}
  east: {}
steps:
  - west goes refuse
  - wait 12
  - engineer reload type 2:a int16
  - wait 12
  - engineer form type 2:a uint16
  - wait 12
  - engineer form remove 2:b
  - engineer trial remove_rule 2
  - wait 9
  - gateway kill
