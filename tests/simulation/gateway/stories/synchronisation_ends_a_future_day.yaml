# Values that were counted for another day do not move to today when the clock is synchronised.
seed: 113311
site:
  meter: {}
steps:
  - clock step 3456000
  - wait 12
  - gateway power_cut 0 clock_behind
  - wait 0.4
  - gateway restart 40
  - wait 12
  - gateway restart 20
