# The new keys paired two pumps, so waiting values got the name of the other one.
seed: 0
site:
  pumps: {}
  engineer: {}
  east: {}
steps:
  - east goes refuse
  - engineer reload remove 3
  - engineer reload add 4 p3
  - wait 5
  - engineer reload add 3 p7
  - engineer reload identify 3
