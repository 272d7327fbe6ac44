# The restored file has no keys, and waiting values got the name of the other tag.
seed: 0
site:
  pumps: {}
  engineer: {}
  east: {}
steps:
  - wait 3
  - engineer backup
  - east goes refuse
  - engineer reload swap 2:a 2:b
  - engineer form swap 2:a 2:b
  - wait 5
  - engineer restore full
