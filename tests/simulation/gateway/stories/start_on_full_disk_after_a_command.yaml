# The gateway did not start on a full disk if a crash had interrupted a command.
seed: 1
site:
  plc: {}
  cloud: {}
  actuator: {}
  commands: {}
steps:
  - wait 3
  - actuator lose_response
  - commands send cloud c0=1
  - actuator pause 0.3
  - disk fill
  - gateway kill
  - wait 2
  - commands resend 1
  - wait 1
