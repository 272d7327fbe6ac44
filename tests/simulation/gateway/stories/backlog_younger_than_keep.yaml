# The gateway has run for longer than `keep`, but no value of the outage is that old.
seed: 0
site:
  plc: {scan: 3}
  cloud: {keep: 120}
steps:
  - wait 125
  - cloud goes refuse
  - wait 60
  - cloud goes up
  - wait 125
