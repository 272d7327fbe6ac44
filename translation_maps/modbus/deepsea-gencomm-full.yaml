# Extends deepsea-gencomm, whose sources and cases also apply.
map:
  sources:
    - title: "victronenergy/dbus-modbus-client: dse.py"
      revision: "fe12d8c9c30fab4310e16c10bbec0ced4ca9926f"
      address: https://github.com/victronenergy/dbus-modbus-client/blob/fe12d8c9c30fab4310e16c10bbec0ced4ca9926f/dse.py
      used_for: mode, the control register with the keys for start and stop, positions and levels of the alarms
    - title: "victronenergy/veutil: src/qt/genset_error.cpp"
      revision: "bad37359da1cf3fba8536694f6403fe49309ecfe"
      address: https://github.com/victronenergy/veutil/blob/bad37359da1cf3fba8536694f6403fe49309ecfe/src/qt/genset_error.cpp
      used_for: the meaning of the first 16 alarms, which is the same in five families of controllers
    - title: "jgyates/genmon: data/controller/Deepsea_controller.json"
      revision: "5ba5a729c05028faada662434bea883afa7330c2"
      address: https://github.com/jgyates/genmon/blob/5ba5a729c05028faada662434bea883afa7330c2/data/controller/Deepsea_controller.json
      used_for: mode, the control register, the alarms and their active levels
  notes:
    - Not tried with hardware.
    - "`run` shows whether the engine turns, and is read-only until you make it writable. **True then starts the engine**, and false cancels that request. Both work only in the mode `auto`, and on controllers that support a remote start. An engine that runs for another reason, such as a mains failure, keeps running."
    - The map has the 16 alarms that all families share, so a controller can shut down for a reason that it does not show. Older DSE 4000 controllers have other alarm registers; use `deepsea-gencomm` for them.

template:
  use: deepsea-gencomm
  tags:
    mode: {at: "hr:772", type: uint16, enum: {0: stop, 1: auto, 2: manual, 3: test-on-load, 4: auto-with-manual-restore, 5: configuration, 6: test-off-load, 7: "off"}}
    # A command is a key and its complement in two registers, so the tag reads two. The first is the speed,
    # whose markers make the result undefined.
    run:
      at: "hr:1030"
      type: uint32
      expr: (value >> 16) / int(value < 0xFFF80000) > 0
      write_defaults: {at: "hr:4104", expr: 0x8B94746B if value else 0x8B95746A}
    alarm-emergency-stop:           {at: "hr:39425", type: uint16, bits: 12-15, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Emergency stop}}
    alarm-low-oil-pressure:         {at: "hr:39425", type: uint16, bits: 8-11, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Low oil pressure}}
    alarm-high-coolant-temperature: {at: "hr:39425", type: uint16, bits: 4-7, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: High coolant temperature}}
    alarm-low-coolant-temperature:  {at: "hr:39425", type: uint16, bits: 0-3, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Low coolant temperature}}
    alarm-under-speed:              {at: "hr:39426", type: uint16, bits: 12-15, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Speed too low}}
    alarm-over-speed:               {at: "hr:39426", type: uint16, bits: 8-11, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Speed too high}}
    alarm-under-frequency:          {at: "hr:39426", type: uint16, bits: 4-7, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Frequency too low}}
    alarm-over-frequency:           {at: "hr:39426", type: uint16, bits: 0-3, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Frequency too high}}
    alarm-low-voltage:              {at: "hr:39427", type: uint16, bits: 12-15, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Voltage too low}}
    alarm-high-voltage:             {at: "hr:39427", type: uint16, bits: 8-11, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Voltage too high}}
    alarm-low-battery-voltage:      {at: "hr:39427", type: uint16, bits: 4-7, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Battery voltage too low}}
    alarm-high-battery-voltage:     {at: "hr:39427", type: uint16, bits: 0-3, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Battery voltage too high}}
    alarm-charging-failure:         {at: "hr:39428", type: uint16, bits: 12-15, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Battery is not charged}}
    alarm-start-failure:            {at: "hr:39428", type: uint16, bits: 8-11, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Engine did not start}}
    alarm-stop-failure:             {at: "hr:39428", type: uint16, bits: 4-7, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Engine did not stop}}
    alarm-breaker-failure:          {at: "hr:39428", type: uint16, bits: 0-3, enum: {1: inactive, 2: warning, 3: shutdown, 4: electrical-trip}, alarm: {when: [2, 3, 4, 5], text: Breaker did not close}}

cases:
  - name: generating
    example: computed
    given:
      "hr:772": "0001"
      "hr:39425": "1321"
      "hr:39426": "1401"
      "hr:39427": "211F"
      "hr:39428": "1314"
    expect:
      mode: 1
      run: true
      alarm-emergency-stop: 1
      alarm-low-oil-pressure: 3
      alarm-high-coolant-temperature: 2
      alarm-low-coolant-temperature: 1
      alarm-under-speed: 1
      alarm-over-speed: 4
      alarm-under-frequency: 0
      alarm-over-frequency: 1
      alarm-low-voltage: 2
      alarm-high-voltage: 1
      alarm-low-battery-voltage: 1
      alarm-high-battery-voltage: 15
      alarm-charging-failure: 1
      alarm-start-failure: 3
      alarm-stop-failure: 1
      alarm-breaker-failure: 4
  - name: at rest
    example: computed
    given: {"hr:1030": "0000 FFFF"}
    expect: {run: false}
  - name: no speed signal
    example: computed
    given: {"hr:1030": "FFFC 0000"}
    expect: {run: {value: null, quality: bad/invalid}}
  - name: start
    example: computed
    command: {tag: run, value: true}
    sent: ["10 1008 0002 04 8B94 746B"]
  - name: stop
    example: computed
    command: {tag: run, value: false}
    sent: ["10 1008 0002 04 8B95 746A"]
