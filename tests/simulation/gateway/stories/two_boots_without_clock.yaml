# The day of a boot that never had a clock is unknown, so its values do not move to today.
seed: 103011
site:
  plc: {}
  meter: {}
steps:
  - gateway power_cut 0 without_clock
  - wait 12
  - gateway reboot 40 without_clock
  - wait 12
