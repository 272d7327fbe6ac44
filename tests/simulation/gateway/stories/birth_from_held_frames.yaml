# Frames that waited for the disk are not current, so a birth must not show them as good.
seed: 10242
site:
  station: {}
  scada: {only: match, report: heartbeat, version: 3.1.1}
steps:
  - disk fill
  - wait 50
  - scada goes up
  - wait 2
