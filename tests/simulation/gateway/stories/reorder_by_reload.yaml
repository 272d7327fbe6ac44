# A reload took a new order for no change, and the addresses moved at the next start.
seed: 0
site:
  pumps: {template: true}
  engineer: {}
  utility: {}
steps:
  - engineer reload reorder 1
  - gateway restart
  - wait 5
  - utility command
