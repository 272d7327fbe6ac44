version: 1
gateway: {name: gw}
devices:
  a: {host: 10.0.0.1, port: 5020, unit: 1, tags: {t: {at: "hr:0", type: uint16}}}
  b: {host: 10.0.0.2, interval: 5s, unit: 1, tags: {t: {at: "hr:0", type: uint16}}}
  c: {port: /dev/ttyUSB0, baudrate: 9600, unit: 1, tags: {t: {at: "hr:0", type: uint16}}}
  d: {unit: 1, tags: {t: {at: "hr:0", type: uint16}}}
