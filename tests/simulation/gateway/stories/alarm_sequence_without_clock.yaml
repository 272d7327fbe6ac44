# After a power cut and a boot without a clock, alarm sequence numbers began below one that was published.
seed: 1
site:
  plc: {}
  cloud: {}
  tank: {}
  disk: {commit: 20ms}
steps:
  - wait 5.5
  - tank level 674
  - wait 1.1
  - gateway power_cut 0 without_clock
  - wait 5
  - tank acknowledge
  - wait 5
