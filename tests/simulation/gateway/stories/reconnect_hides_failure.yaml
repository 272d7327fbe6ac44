# A failed link does not count as starting while its next connection attempt hangs.
seed: 40109
site:
  rtu: {alarm_lane: true}
  scada: {live_first: true, max: 1}
steps:
  - wait 0.003
  - scada goes refuse
  - wait 5
  - wait 0.05
  - rtu goes silent
  - wait 5
  - wait 25
  - scada goes up
  - wait 25
  - scada goes refuse
  - wait 0.4
  - scada goes up
  - wait 25
  - wait 25
  - rtu goes refuse
  - wait 50
