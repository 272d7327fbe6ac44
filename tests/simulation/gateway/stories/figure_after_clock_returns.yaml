# When the clock returned to today, a running figure showed the wrong day's result until its next update.
seed: 1
site:
  plc: {}
  meter: {}
  clock: {}
steps:
  - wait 51
  - clock step -3456000
  - wait 10
  - clock synchronise
  - wait 15
