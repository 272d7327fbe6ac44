# Frames that waited for the disk arrive as they were sent, and their mark as stale follows at once.
seed: 123734091
site:
  station: {}
  cloud: {}
steps:
  - wait 5
  - disk fill
  - wait 60
  - station goes silent
  - disk free
  - wait 0.3
  - wait 0.3
  - wait 0.3
  - wait 0.3
