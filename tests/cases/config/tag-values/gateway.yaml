version: 1
gateway: {name: gw1, site: north}
links:
  plc1: {driver: modbus, host: "10.0.0.11:502"}
devices:
  pump-07:
    link: plc1
    unit: 1
    tags:
      a: {at: 40001, type: uint16, unit: 5, range: [10, 0], deadband: -1}
      b: {at: 40001, type: uint16, deadband: "2%"}
      c: {at: 40001, type: uint16, priority: high, order: DCAB, scale: 0}
      d: {at: 40001, type: uint16, scale: {raw: [0, 0], eu: [0, 1]}}
      e: {at: 40001, type: uint16, invalid: [0x10000, 1.5, x]}
      f: {at: "co:1", range: [0, 1], deadband: 1, scale: 2}
      g: {at: 40001, type: float32, enum: {0: "off"}}
      h: {at: 40001, type: uint16, enum: {"0": "off", 1: no, 2: 3}}
      i: {at: 40001, type: uint16, scan: 5ms}
      j: 40001
      k: {at: 40001, type: uint16, range: [0, .inf]}
