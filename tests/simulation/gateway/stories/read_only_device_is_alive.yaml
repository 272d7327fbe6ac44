# A device that accepts no commands gets no DDEATH for that reason.
seed: 1
site:
  plc: {}
  camera: {}
  scada: {}
steps:
  - wait 2
  - camera send 1
  - wait 5
