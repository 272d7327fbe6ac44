# Wireless M-Bus heat meters that wmbusmeters publishes as JSON.
map:
  driver: mqtt
  maker: wmbusmeters
  model: any heat meter, such as Diehl Sharky or Kamstrup Multical
  kind: heat-meter
  aliases: [wireless M-Bus, wM-Bus, OMS, radio]
  sources:
    - title: "wmbusmeters, README and the tests of its drivers"
      revision: commit 9490604
      address: https://github.com/wmbusmeters/wmbusmeters
      used_for: all tags
  checked: one source
  notes:
    - "Set `topic: wmbusmeters/METER_ID`, and let wmbusmeters publish there with `format=json`."
    - "If your meter's message has another name for the total, set it: `heat-energy: {at: total_kwh}`."
    - "Many meters send only their totals by radio. Add other fields as tags: `flow: {at: volume_flow_m3h, unit: m³/h}`."
    - The values are bad while `status` reports an error. To accept a state, add it to `good` in the device's `quality`.

template:
  time: timestamp
  stale_after: 12h
  quality: {at: status, good: [OK, POWER_LOW], optional: true}
  tags:
    heat-energy:   {at: total_energy_consumption_kwh, type: float, unit: kWh, meter: {medium: heat}}
    serial-number: {at: id, type: string}

cases:
  - name: a Sharky
    example: document
    source: the test of the driver sharky
    given: {"{topic}": {text: '{"media":"heat","id":"68926025","total_energy_consumption_kwh":2651,"total_volume_m3":150.347,"status":"OK"}'}}
    expect: {heat-energy: 2651, serial-number: "68926025"}
  - name: a meter with an error
    example: computed
    given: {"{topic}": {text: '{"id":"68926025","total_energy_consumption_kwh":2651,"status":"TEMPORARY_ERROR"}'}}
    expect: {heat-energy: {value: null, quality: bad/device-failure}}
