# A daily figure must not be saved with the date of a clock that has since been set.
seed: 100363
site:
  meter: {}
steps:
  - gateway power_cut 400 without_clock
  - wait 22
  - clock synchronise
  - gateway restart
