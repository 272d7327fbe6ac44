# The history can be queried while the full disk has no space for its newest file.
seed: 20018
site:
  plc: {}
  history: {}
steps:
  - disk fill
  - wait 6
  - history query
