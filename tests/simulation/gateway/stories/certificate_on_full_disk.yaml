# The OPC UA server must respond although it cannot save its first certificate.
seed: 10170
site:
  plc: {}
  mes: {}
steps:
  - disk fill
  - wait 5
