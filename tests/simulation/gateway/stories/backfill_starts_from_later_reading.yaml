# A counter must not continue from a later reading that a wrong clock dated earlier.
seed: 30315
site:
  plc: {}
  history: {max: 10}
  meter: {}
steps:
  - plc goes refuse
  - wait 2
  - plc change 3
  - wait 35
  - wait 12
  - history query
  - wait 0.05
  - gateway power_cut 5 clock_behind
  - wait 2
  - gateway power_cut 5
  - history query
  - wait 5
