# Features of the M-Bus driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: wired M-Bus (EN 13757-2, EN 13757-3) over a serial port or TCP
stack: {status: done, how: "its own codec", proof: &wire [tests/drivers/mbus/test_mbus_wire.py]}

peers:
  pyMeterBus, against the simulator: {status: done, proof: [tests/drivers/mbus/test_mbus_interop.py]}
  telegrams of real meters, as libmbus decodes them: {status: done, proof: &corpus [tests/drivers/mbus/test_mbus_corpus.py]}
  real meters and level converters: {status: exempt, why: "none was available"}

bus:
  primary and secondary addresses, and several telegrams: {status: done, proof: &bus [tests/drivers/mbus/test_mbus_bus.py]}
  echoes, stray bytes, late and garbled responses, and 300 baud: {status: done, proof: *bus}
  a serial port: {status: done, proof: &tools [tests/drivers/mbus/test_mbus_tools.py]}
  a converter that closes idle connections: {status: done, proof: &site [tests/drivers/mbus/test_mbus_site.py]}
  a limit on the readouts of each meter: {status: done, proof: *site}
  250 meters: {status: done, proof: *site}
  several baud rates on one link: {status: todo, kind: not-planned, why: "meters keep their rate, and a converter on the network has one"}
  encrypted telegrams, and those with the most significant byte first: {status: todo, kind: not-planned, why: "they are rare on wires, and are rejected"}

records:
  the variable and the fixed structure: {status: done, proof: *corpus}
  a malformed telegram gives no value: {status: done, proof: *corpus}
  names that do not depend on position or encoding: {status: done, proof: *wire}
  errors, invalid values and unknown codes are never good: {status: done, proof: *wire}
  discovered tags, with the media for the Consumption page: {status: done, proof: *site}
  the step to another meter is not counted: {status: done, proof: *site}
  manufacturers' data blocks and compact profiles: {status: todo, kind: not-planned, why: "not implemented"}

commissioning:
  probe, scan and simulate: {status: done, proof: *tools}
  browsing, and the connection test: {status: done, proof: *tools}
  a scan of a serial bus that the gateway is reading: {status: todo, kind: not-planned, why: "a scan is a separate process, and the port is locked"}
  explain, and test cases for maps: {status: todo, kind: not-planned, why: "meters need no maps, and the frames show each response"}

writing:
  commands, setting addresses and application resets: {status: todo, kind: not-planned, why: "the driver only reads"}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: done, proof: [tests/conformance/test_laws.py]}
  device-clock: &no-time {status: exempt, why: "the meter's clock is a record, and dates no value"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "meters are polled, and there are no events"}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
  command-outcomes: &read-only {status: exempt, why: "the driver only reads"}
  isolated-write: *read-only
