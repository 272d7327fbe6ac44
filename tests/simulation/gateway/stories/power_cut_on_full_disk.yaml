# The backlog of an earlier run waited for this run's first commit, and held back all newer records.
seed: 183
site:
  disk: {commit: 500ms}
  plc: {scan: 2}
  rest: {report: scan}
steps:
  - wait 12
  - disk fill
  - gateway power_cut 5
  - wait 34
