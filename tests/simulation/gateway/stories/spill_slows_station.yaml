# A silent receiver with `spill` does not slow a station that waits for acknowledgements.
seed: 40323
site:
  station: {}
  rest: {max: 1, no_bulk: true, spill: true}
  centre: {}
steps:
  - rest goes silent
  - wait 12
  - station change 30
