# The total of the new name was added to the returning one and deleted, so it restarted after the restore.
seed: 600
site:
  pumps: {}
  engineer: {}
steps:
  - wait 5
  - engineer reload rename 2 p7
  - engineer backup
  - wait 25
  - engineer stopped identify 1
  - wait 3
  - engineer restore full
  - wait 5
  - engineer reload identify 1
  - wait 5
