# Extends j1939-genset, whose sources and cases also apply.
map:
  sources:
    - title: "canboat/canboat: docs/canboat.json"
      revision: "9b9a9ae135649e9e75f165968d7df2cbd6689d84"
      address: https://github.com/canboat/canboat/blob/9b9a9ae135649e9e75f165968d7df2cbd6689d84/docs/canboat.json
      used_for: current, powers and energy (PGN 65030, 65029 and 65018)
  notes:
    - Not tried with hardware.
    - Each active fault raises an alarm.
    - If the controller sends its energy only on request, give the link an `address`, and the tag `request`.
    - No source gives a message that starts or stops a generator. Use the controller's Modbus map for that.

template:
  use: j1939-genset
  tags:
    current:        {at: "pgn:65030:48|16@1+", unit: A, description: "Average current", unmeasured: true}
    power:          {at: "pgn:65029:0|32@1+ (1,-2000000000)", unit: W, unmeasured: true}
    apparent-power: {at: "pgn:65029:32|32@1+ (1,-2000000000)", unit: VA, unmeasured: true}
    energy:         {at: "pgn:65018:0|32@1+", unit: kWh, meter: {medium: energy, direction: generation}, unmeasured: true}
    fault-count:    {at: "dm1:count"}
    stop-lamp:      {at: "dm1:red_stop", unmeasured: true}
    warning-lamp:   {at: "dm1:amber_warning", unmeasured: true}

cases:
  - name: on load, with low oil pressure
    example: computed
    given:
      "pgn:65030": "91 01 FF FF 05 19 B4 00"
      "pgn:65029": "A0 1A 37 77 48 7C 37 77"
      "pgn:65018": "E6 1D 00 00 FF FF FF FF"
      "pgn:65226": "10 FF 64 00 01 01 FF FF"
    expect:
      current: 180
      power: 100000
      apparent-power: 125000
      energy: 7654
      fault-count: 1
      stop-lamp: true
      warning-lamp: false
