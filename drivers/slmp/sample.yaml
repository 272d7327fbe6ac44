# Sample controller. Change the addresses, delete what you do not need, and run `gateway check drivers/slmp/sample.yaml`.
version: 1
gateway: {name: gw1, site: north}

links:
  plc: {driver: slmp, host: "127.0.0.1:15000", series: iq-f}   # for a real PLC, e.g. 192.168.3.250:5000

devices:
  lathe:
    link: plc
    tags:
      load:        {at: D100, type: REAL, unit: "%", deadband: 0.5}
      speed:       {at: D102, type: INT, unit: rpm, write: {min: 0, max: 3000, verify: readback}}
      part-count:  {at: D104, type: DINT}
      coolant:     {at: D106, type: INT, scale: 0.1, unit: °C}
      overload:    {at: D110.A}
      program:     {at: D120, type: STRING(20)}
      offsets:     {at: D200, type: "REAL[4]", unit: mm}
      running:     {at: M10}
      start:       {at: M11, write: {pulse: 500ms}}
      faults:      {at: K4M100, type: WORD, flags: {0: chuck, 1: lubricant}}
      door-closed: {at: X17}
      cycle-time:  {at: TN3, type: WORD, scale: 0.1, unit: s}
