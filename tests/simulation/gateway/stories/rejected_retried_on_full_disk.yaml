# Rejected messages were not retried on a full disk, so their topics stayed frozen.
seed: 200231
site:
  station: {}
  cloud: {}
steps:
  - wait 2
  - cloud goes reject
  - wait 12
  - cloud goes up
  - disk fill
  - gateway power_cut 400
  - wait 25
