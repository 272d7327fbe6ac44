# The active gateway reconnects to the broker. Its backlog must not replace what its isolated partner has published.
seed: 4
site:
  pair: {leader: 1}
steps:
  - pair cut 2 members both 12
  - wait 7
  - pair cut 1 broker both 8
  - wait 6
  - pair reset 1 broker
