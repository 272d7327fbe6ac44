# The device needs longer for all values than their ttl.
seed: 1
site:
  plc: {}
  cloud: {}
  actuator: {delay: 0.2}
  commands: {}
steps:
  - wait 8
  - commands ttl 1
  - commands send cloud sp0=7 sp1=8 limited=9 c0=1 c1=1 b0=1 b1=1 b2=1
  - wait 8
