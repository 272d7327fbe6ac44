# The clock is set back, so two scans have the same time. The history has both.
seed: 123734487
site:
  plc: {}
  rest: {report: scan}
  history: {}
steps:
  - wait 3
  - clock step -3
  - wait 3
