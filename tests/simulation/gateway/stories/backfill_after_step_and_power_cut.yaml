# A monthly total must not count the time without power after the clock was in another month.
seed: 20308
site:
  rtu: {}
  history: {max: 10}
  meter: {}
steps:
  - wait 5
  - clock step 3456000
  - wait 25
  - gateway power_cut 400
