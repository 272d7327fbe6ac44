# Wireless M-Bus water meters that wmbusmeters publishes as JSON.
map:
  driver: mqtt
  maker: wmbusmeters
  model: any water meter, such as Kamstrup Multical 21 or Sensus iPERL
  kind: water-meter
  aliases: [wireless M-Bus, wM-Bus, OMS, radio]
  sources:
    - title: "wmbusmeters, README and the tests of its drivers"
      revision: commit 9490604
      address: https://github.com/wmbusmeters/wmbusmeters
      used_for: all tags
  checked: one source
  notes:
    - "Set `topic: wmbusmeters/METER_ID`, and let wmbusmeters publish there with `format=json`."
    - "For hot water, set `volume: {meter: {medium: hot-water}}`."
    - The values are bad while `status` reports an error. To accept a state, add it to `good` in the device's `quality`.

template:
  time: timestamp
  stale_after: 12h
  quality: {at: status, good: [OK, POWER_LOW, DRY, LEAK, BURST], optional: true}
  tags:
    volume:        {at: total_m3, type: float, unit: m³, meter: {medium: water}}
    serial-number: {at: id, type: string}

cases:
  - name: the total, and not the reading of the due date
    example: computed
    given: {"{topic}": {text: '{"media":"cold water","id":"06348799","target_m3":5.2,"total_m3":6.408,"status":"OK"}'}}
    expect: {volume: 6.408, serial-number: "06348799"}
  - name: a meter without a status
    example: document
    source: README
    given: {"{topic}": {text: '{"media":"water","id":"33225544","max_flow_m3h":0,"total_m3":123.529}'}}
    expect: {volume: 123.529}
  - name: a meter with an error
    example: computed
    given: {"{topic}": {text: '{"id":"06348799","total_m3":0,"status":"PERMANENT_ERROR"}'}}
    expect: {volume: {value: null, quality: bad/device-failure}}
