# A reload reopens the link of a station, which resends its events. They operate nothing again.
seed: 51311
site:
  plc: {scan: 2}
  scada: {max: 1, no_bulk: true, spill: true}
  follower: {}
  bay: {}
steps:
  - wait 50
  - wait 50
  - follower reset
  - wait 1
  - scada goes up
  - wait 5
  - scada reset
  - wait 0.4
  - bay flip
  - follower pause 0.02
  - bay flip
  - bay flip
  - follower pause 0.02
  - bay retune
