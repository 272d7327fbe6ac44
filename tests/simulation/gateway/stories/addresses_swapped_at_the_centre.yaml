# A reload changes only `expose`. The quiet tag must reach its new address without an interrogation.
seed: 1
site:
  station: {}
  centre: {}
steps:
  - wait 12.5
  - centre readdress
  - wait 3
  - wait 10
