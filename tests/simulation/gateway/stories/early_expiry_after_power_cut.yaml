# After a power cut, a backlog is not aged by the running time that only another lane had saved.
seed: 31048
site:
  plc: {}
  rest: {keep: 30, spill: true}
  centre: {}
steps:
  - rest goes refuse
  - wait 35
  - gateway power_cut 40
