# After a restart, the device still showed the old acknowledgement, which was then never reset.
seed: 900301
site:
  plc: {}
  cloud: {spill: true}
  press: {lag: 0.4}
steps:
  - press make 1
  - wait 12
  - gateway reload
  - wait 0.4
  - press make 3
  - press pause 0.66
  - gateway kill 0
