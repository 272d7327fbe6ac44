# The form refused the rename, instead of rewriting the pattern.
seed: 0
site:
  pumps: {template: true}
  engineer: {}
  hmi: {}
steps:
  - pumps inhibit 1:sp
  - engineer form rename 1:sp my_sp2
  - wait 3
  - hmi command
