# A tag is added while the active gateway has a backlog. The standby must not repeat the whole outage.
seed: 2988
site:
  pair: {}
steps:
  - wait 10
  - pair cut active broker both 9
  - wait 8
  - pair reset active broker
  - pair edit active tag
