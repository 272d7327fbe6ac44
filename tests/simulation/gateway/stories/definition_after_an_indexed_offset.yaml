# A reader that started within a compressed file missed a definition, and dropped intact records as damaged.
seed: 200970
site:
  plc: {}
  camera: {}
  cloud: {max: 1}
  history: {max: 10}
steps:
  - cloud goes hangup
  - camera send 25
  - wait 12
