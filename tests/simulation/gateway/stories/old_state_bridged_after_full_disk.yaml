# A state that had waited in its driver during a full disk was bridged just before the current one.
seed: 1
site:
  plc: {}
  follower: {}
  bay: {}
steps:
  - wait 3
  - disk fill
  - gateway reboot 0 without_clock
  - wait 12
  - clock synchronise
  - wait 5
  - bay flip
  - wait 50
  - disk free
