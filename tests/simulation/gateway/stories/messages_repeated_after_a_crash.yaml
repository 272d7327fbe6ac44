# The records are on disk, and the senders have no acknowledgement.
seed: 1
site:
  plc: {scan: 30}
  cloud: {}
  tool: {}
  gauge: {}
steps:
  - wait 3
  - tool make 3
  - gauge make 3
  - wait 0.004
  - gateway kill 0
  - wait 3
  - tool make 3
  - gauge make 3
  - wait 0.008
  - gateway kill 0
  - wait 3
  - tool make 3
  - gauge make 3
  - wait 0.012
  - gateway kill 0
  - wait 3
  - tool make 3
  - gauge make 3
  - wait 0.02
  - gateway kill 0
  - wait 3
