# Later rows overtake a rejected one, which is dropped and counted when it exceeds `keep`.
seed: 123734486
site:
  rtu: {}
  rest: {keep: 10}
steps:
  - wait 3
  - rest goes reject
  - wait 12
  - wait 12
