# Messages that were rejected on a full disk, and so were only in memory, held their topics back.
seed: 1
site:
  plc: {}
  cloud: {}
steps:
  - wait 2
  - disk fill
  - cloud goes reject
  - wait 25
  - cloud goes up
  - wait 130
