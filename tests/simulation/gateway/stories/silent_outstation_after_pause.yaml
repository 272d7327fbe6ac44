# After a pause, values stay stale until the driver has had time to detect a silent device.
seed: 51226
site:
  rtu: {alarm_lane: true}
steps:
  - gateway reboot 0 clock_behind
  - wait 5
  - clock synchronise
  - disk fill
  - wait 45
  - disk free
  - rtu goes silent
  - wait 12
