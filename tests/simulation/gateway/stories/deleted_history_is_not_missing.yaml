# History that was deleted on a full disk was reported as a missing file after a power cut.
seed: 900319
site:
  plc: {}
  camera: {}
  scada: {full: thin, keep: 30, max: 1, no_bulk: true}
  history: {}
steps:
  - scada goes silent
  - camera send 25
  - disk fill
  - wait 45
  - gateway power_cut
