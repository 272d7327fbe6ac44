# Retries of several topics that fail together double their shared delay only once.
seed: 60852
site:
  plc: {}
  station: {}
  rtu: {unsolicited: true}
  cloud: {max: 1, no_bulk: true, report: heartbeat, retain: true}
steps:
  - cloud goes reject
  - rtu goes silent
  - wait 2
  - plc change 30
  - station change 3
  - rtu change 30
  - wait 12
  - gateway restart
  - gateway restart
  - gateway restart
  - gateway restart
  - cloud goes up
  - rtu goes slow
  - cloud goes hangup
  - station goes silent
  - rtu goes slow
  - wait 5
