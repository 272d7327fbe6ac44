# The new keys paired the tags crosswise, so waiting values got the name of the other one.
seed: 0
site:
  pumps: {}
  engineer: {}
  east: {}
steps:
  - east goes refuse
  - engineer reload swap 1:a 1:b
  - wait 5
  - engineer reload identify 1
