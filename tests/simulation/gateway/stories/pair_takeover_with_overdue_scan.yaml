# A gateway takes over while its scan is overdue, but its values are not stale yet.
seed: 3215
site:
  pair: {leader: 1}
steps:
  - pair cut 2 plc in 6
  - wait 2.4
  - pair stop 1 10
