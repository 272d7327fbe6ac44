# A file that a killed process created but did not sync survives a later power cut.
seed: 21104
site:
  plc: {}
  history: {}
steps:
  - gateway kill 0
  - wait 1
  - gateway restart 0
  - gateway power_cut 20
