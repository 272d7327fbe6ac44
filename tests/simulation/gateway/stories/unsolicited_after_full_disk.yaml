# An unsolicited response that was discarded on a full disk blocked all later ones.
seed: 10020
site:
  rtu: {unsolicited: true}
  history: {}
steps:
  - wait 2
  - disk fill
  - gateway reload
  - wait 5
  - disk free
  - wait 12
