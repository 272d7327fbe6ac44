# A restart that the gateway cannot see is a local change: it is reported, and stays until the source changes.
seed: 72179
site:
  plc: {}
  rest: {live_first: true}
  follower: {}
  bay: {}
steps:
  - wait 12
  - follower goes hangup
  - disk fill
  - wait 1
  - follower restart
