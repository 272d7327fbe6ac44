# A gateway takes over while a full disk pauses its scans. Its last reading is older than the retained value.
seed: 2041
site:
  pair: {leader: 3}
steps:
  - pair fill_disk 2 18
  - wait 4
  - pair stop 1 14
