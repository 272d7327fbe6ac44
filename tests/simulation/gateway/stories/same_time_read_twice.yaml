# The first scan after the clock was set back has the time and the value of an earlier one.
seed: 930101
site:
  plc: {}
  history: {}
steps:
  - wait 36.8
  - clock step -3
  - wait 5
