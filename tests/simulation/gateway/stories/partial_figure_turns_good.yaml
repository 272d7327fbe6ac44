# A clock that was set back during a boot hid the gap, and a partial figure became good.
seed: 1
site:
  plc: {}
  history: {}
  meter: {}
steps:
  - wait 12
  - clock step 3
  - wait 53
  - gateway power_cut 0
  - wait 12
