# A record leaves the journal while it is in memory. If a power cut then loses it, the next run must count it.
seed: 53
site:
  plc: {}
  camera: {}
  cloud: {max: 1}
  master: {keep: 10}
steps:
  - master goes refuse
  - camera send 15
  - wait 17
  - gateway power_cut 5
