# The active gateway cannot scan. It loses the majority briefly, and its partner publishes newer values.
seed: 3360
site:
  pair: {bridge: true, bus: true, drift1: -200, drift2: -200}
steps:
  - operator send broker 8 0.1
  - wait 0.003
  - pair fill_disk active 28
  - wait 6
  - operator release standby follower
  - wait 2
  - operator send anonymous 8 0
  - operator inhibit standby follower
  - wait 1
  - pair cut standby active out 4.6
  - wait 0.3
  - pair kill leader 5.5
  - wait 1
  - operator send anonymous 4 0
  - wait 18
