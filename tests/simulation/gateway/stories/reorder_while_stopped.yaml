# The version of a configuration ignores order, so the start did not notice that all addresses moved.
seed: 0
site:
  pumps: {template: true}
  engineer: {}
  dispatch: {}
  hmi: {}
steps:
  - wait 3
  - engineer stopped reorder 1
  - wait 5
  - dispatch command
  - hmi command
  - engineer accept
  - wait 5
  - hmi command
