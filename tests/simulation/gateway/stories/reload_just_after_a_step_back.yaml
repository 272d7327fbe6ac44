# An inner span with the time of the old clock made an aggregate of aggregates ignore all later ones.
seed: 72657
site:
  clock: {midnight: 40}
  rtu: {}
  rest: {live_first: true, max: 1, only: where}
  meter: {}
steps:
  - rest goes up
  - wait 50
  - meter redefine 2
  - wait 5
  - wait 0.05
  - clock step 3000
  - wait 2
  - clock synchronise
  - rest retune
  - wait 12
