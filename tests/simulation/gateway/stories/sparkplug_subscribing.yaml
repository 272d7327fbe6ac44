# A node that was subscribing to a working broker was reported as rejected.
seed: 101
site:
  station: {alarm_lane: true}
  cloud: {max: 1, per_scan: true}
  scada: {only: where}
  rest: {full: thin}
steps:
  - wait 0.003
