# The kernel delivers a request that the uplink has given up, and the uplink then sends it again.
seed: 49156852
site:
  plc: {}
  rest: {}
steps:
  - wait 3
  - rest goes silent
  - wait 5
  - wait 45
