# After a pause, the values of a station that does not respond stay stale.
seed: 40212
site:
  station: {alarm_lane: true}
  cloud: {max: 1, no_bulk: true}
steps:
  - disk fill
  - wait 45
  - disk free
  - station goes silent
  - wait 12
  - station change 3
