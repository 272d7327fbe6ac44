# Features of the Modbus driver and the tests that verify them. done: verified by the listed tests; todo: not
# implemented; exempt: omitted on purpose, with the reason. The README claims only features that are `done`.
protocol: Modbus (MODBUS Application Protocol Specification V1.1b3)
stack: {status: done, how: "in-house sans-IO stack in wire/, see docs/development/modbus.md"}

transports:
  tcp: {status: done, proof: [tests/drivers/modbus/wire/test_wire_mbap.py, tests/drivers/modbus/test_driver_interop.py]}
  tls: {status: done, how: "client and server; the role in a client's certificate determines its permissions", proof: [tests/drivers/modbus/test_transport_interop.py, tests/drivers/modbus/test_transport.py, tests/drivers/modbus/test_role.py, tests/system/test_server_transports.py]}
  udp: {status: done, proof: [tests/aio/test_udp.py, tests/drivers/modbus/test_transport_interop.py]}
  rtu: {status: done, proof: [tests/drivers/modbus/wire/test_wire_rtu.py, tests/drivers/modbus/test_transport_interop.py, tests/aio/test_serial.py]}
  ascii: {status: done, proof: [tests/drivers/modbus/wire/test_wire_ascii.py, tests/drivers/modbus/test_transport_interop.py, tests/aio/test_serial.py]}
  rtu over tcp, ascii over tcp: {status: done, proof: [tests/drivers/modbus/test_transport_interop.py]}
  unplugged and plugged in again: {status: done, proof: [tests/aio/test_serial.py, tests/drivers/modbus/test_transport_interop.py]}
  a port that hangs or does not send delays no other link: {status: done, proof: [tests/aio/test_serial.py]}
  real adapters: {status: todo, why: "all serial tests use pseudo-terminals; no real UART, USB adapter or parity was tested"}
  rs-485 direction control: {status: todo, why: "the bytes of TIOCSRS485 are compared with linux/serial.h, and a simulated kernel responds (tests/aio/test_rs485.py); no port with an RS-485 mode was tested"}
  broadcasts on a line: {status: done, proof: [tests/drivers/modbus/test_transport.py]}

roles:
  client: {status: done, proof: [tests/drivers/modbus/test_driver_interop.py]}
  server: {status: done, how: "tcp, tls, udp, rtu over tcp, rtu and ascii", proof: [tests/system/test_server_role.py, tests/system/test_server_transports.py, tests/drivers/modbus/test_sheet.py, tests/drivers/modbus/wire/test_wire_line_interop.py]}

functions:
  read (1, 2, 3, 4): {status: done, proof: [tests/drivers/modbus/wire/test_wire_interop.py, tests/drivers/modbus/test_driver_interop.py]}
  write single (5, 6): {status: done, proof: [tests/drivers/modbus/test_write.py, tests/drivers/modbus/test_driver_interop.py]}
  write multiple (15, 16): {status: done, proof: [tests/drivers/modbus/test_write.py, tests/drivers/modbus/test_driver_interop.py]}
  mask write (22): {status: done, proof: [tests/drivers/modbus/test_write.py, tests/drivers/modbus/test_driver_interop.py]}
  # "wire": wire/ implements the function for client and server, and `gateway probe` can send it; tags do not use it.
  read and write (23): {status: done, how: wire, proof: &functions [tests/drivers/modbus/wire/test_wire_pdu.py, tests/drivers/modbus/wire/test_wire_respond.py, tests/drivers/modbus/wire/test_wire_functions_interop.py]}
  files (20, 21): {status: done, how: wire, proof: *functions}
  fifo (24): {status: done, how: wire, proof: *functions}
  serial line diagnostics (7, 8, 11, 12): {status: done, how: wire, proof: *functions}
  custom codes: {status: done, how: wire, proof: [tests/drivers/modbus/wire/test_wire_pdu.py, tests/drivers/modbus/wire/test_wire_respond.py]}
  server id (17): {status: done, proof: [tests/drivers/modbus/test_identify.py, tests/drivers/modbus/wire/test_wire_functions_interop.py]}
  device identification (43/14): {status: done, proof: [tests/drivers/modbus/test_identify.py, tests/drivers/modbus/wire/test_wire_respond.py, tests/drivers/modbus/wire/test_wire_functions_interop.py]}
  CANopen general reference (43/13): {status: exempt, why: "the specification does not describe its contents; it is sent and received as bytes"}
  tags in files and FIFO queues: {status: todo, why: "there is no notation for their addresses yet"}

values:
  types and orders: {status: done, proof: [tests/drivers/modbus/test_values.py, tests/drivers/modbus/test_driver_interop.py]}
  types of meters and inverters: {status: done, proof: [tests/drivers/modbus/test_value_types.py]}
  scale, invalid, range: {status: done, proof: [tests/drivers/modbus/test_values.py, tests/drivers/modbus/test_value_types.py]}
  writing a value with a scale factor in the device: {status: done, proof: [tests/drivers/modbus/test_write.py], how: "the factor is read before each write; if the device changes it in between, the old factor applies"}
  source timestamps: {status: exempt, why: "the protocol has none; values are timestamped when the response arrives"}

maps:
  device maps by name, their sources and cases: {status: done, proof: [tests/pipeline/maps/test_device_maps.py, tests/config/test_maps.py]}
  shifted maps: {status: done, proof: [tests/drivers/modbus/test_assemble.py]}
  import from other programs, with a remark and its place for everything left out: {status: done, proof: [tests/drivers/modbus/tools/test_importing.py, tests/drivers/modbus/tools/test_importing_tables.py, tests/drivers/modbus/tools/test_importing_homeassistant.py]}
  maps tested with real devices: {status: todo, why: "no device was available. Registers and types come from the source documents; five maps were fully cross-checked against two sources"}

reading:
  few requests, holes allowed or forbidden: {status: done, proof: [tests/drivers/modbus/test_planner.py]}
  values and atomic groups are never split: {status: done, proof: [tests/drivers/modbus/test_planner.py]}
  refused addresses are found, remembered, and tried again later: {status: done, proof: [tests/drivers/modbus/test_scan.py, tests/drivers/modbus/test_driver_rejections.py]}
  requests become shorter if a device refuses their length: {status: done, proof: [tests/drivers/modbus/test_driver_rejections.py]}
  a quality for each exception: {status: done, proof: [tests/drivers/modbus/test_driver_rejections.py]}
  one connection to a host, more only if configured: {status: done, proof: [tests/config/test_cases_config.py, tests/drivers/modbus/test_transport.py]}
  several requests in flight: {status: done, proof: [tests/drivers/modbus/test_driver_schedule.py]}
  "`max_in_flight: auto`": {status: done, how: "tested with simulated devices that accept several concurrent requests, reject them, or mix up their responses; no real device was tested", proof: [tests/drivers/modbus/test_parallel.py]}
  schedule without drift, overruns counted: {status: done, proof: [tests/drivers/modbus/test_driver_schedule.py]}
  coils as bits of one number, in one request: {status: done, proof: [tests/drivers/modbus/test_values.py, tests/drivers/modbus/test_values_in_blocks.py]}

faults:
  strict matching, late answers counted: {status: done, proof: [tests/drivers/modbus/wire/test_wire_client.py, tests/drivers/modbus/test_driver.py]}
  garbage, half frames, trickle, reset, silence: {status: done, proof: [tests/drivers/modbus/test_driver.py]}
  a device is lost as a whole, and back as a whole: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  connections that the device closes when idle, after some answers, or instead of an answer: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  connections that fall silent are replaced, but not because of a single dead unit: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  devices that do not answer right after connecting: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  wrong transaction identifiers are reported, and accepted if configured: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  a wrong answer for one tag leaves the others good: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  reconnect with backoff: {status: done, proof: [tests/aio/test_endpoint.py, tests/drivers/modbus/test_driver_interop.py]}
  a dead device does not slow the others: {status: done, proof: [tests/drivers/modbus/test_driver.py]}
  three of 32 slaves dead on one wire, the others keep 95 % of their rate: {status: done, proof: [tests/drivers/modbus/test_line_sharing.py]}
  noise, cut frames and late answers on a serial line: {status: done, proof: [tests/drivers/modbus/wire/test_wire_rtu.py, tests/drivers/modbus/wire/test_wire_ascii.py, tests/drivers/modbus/wire/test_wire_line_client.py]}
  an answer later than twice its time-out, to a request of the same shape to the same slave: {status: exempt, why: "serial lines have no transaction identifiers; the only protection is a timeout longer than the slave's longest delay"}
  a device that answers but has stopped working is stale: {status: done, proof: [tests/drivers/modbus/test_driver_vigil.py]}
  heartbeat for the device: {status: done, proof: [tests/drivers/modbus/test_driver_vigil.py]}
  time-outs that adapt to the device: {status: done, proof: [tests/drivers/modbus/test_driver_vigil.py]}
  a device that is silent only at some addresses: {status: todo, why: "the device is treated as dead; the gateway can locate a bad address only if the device rejects the request"}

writing:
  choice of the function: {status: done, proof: [tests/drivers/modbus/test_write.py]}
  read back: {status: done, proof: [tests/drivers/modbus/test_write.py]}
  set-points wait for their turn, or only the latest does: {status: done, proof: [tests/pipeline/commands/test_point_queue.py]}
  no write repeated blindly: {status: done, proof: [tests/drivers/modbus/test_driver_vigil.py]}
  writes before reads: {status: done, proof: [tests/drivers/modbus/test_write.py]}
  broadcast (unit 0 of a line): {status: done, how: "write-only tags; the result is unknown, because no device confirms it", proof: [tests/drivers/modbus/test_transport.py]}

server:
  order of checks, limits, refusals: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}
  the same answers as libmodbus and pymodbus, or the clause that explains the difference: {status: done, proof: [tests/drivers/modbus/wire/test_wire_differential.py]}
  broadcasts, listen only mode, event log, counters of a serial line: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}
  identification in parts of 253 bytes: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}
  allowed addresses, number of connections, idle time: {status: done, proof: [tests/aio/test_listener.py, tests/system/test_server_transports.py]}
  no refusal asks the client to repeat a write: {status: done, how: "the server never returns exception 6; a rejection by the device or its driver gives exception 4", proof: [tests/drivers/modbus/wire/test_wire_respond.py, tests/drivers/modbus/wire/test_wire_line_server.py]}
  writes are answered with their result: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}

diagnosis:
  requests and answers in words: {status: done, proof: [tests/drivers/modbus/wire/test_wire_describe.py]}
  frames of a running link: {status: done, proof: [tests/cli/test_frames.py, tests/api/test_http.py, tests/drivers/modbus/wire/test_wire_client.py]}
  exceptions by code, wrong checksums, utilisation: {status: done, proof: [tests/drivers/modbus/wire/test_wire_client.py, tests/api/test_metrics.py]}

tools:
  simulator, every transport, every shipped map: {status: done, proof: [tests/drivers/modbus/tools/test_simulate.py, tests/drivers/modbus/test_simulator_units.py, tests/drivers/modbus/test_simulator_maps.py]}
  the driver shows no wrong value with any injected fault: {status: done, proof: [tests/drivers/modbus/tools/test_simulator_driver.py, tests/drivers/modbus/tools/test_simulator_faults.py]}
  simulated files, queues and diagnostics of a device: {status: todo, why: "the simulator has the four tables and functions 17 and 43/14; on serial lines also 8, 11 and 12"}
  timing of a serial line on a pseudo-terminal: {status: exempt, why: "a pseudo-terminal delivers bytes immediately; only the silent interval before a response is preserved"}
  scan: {status: done, proof: [tests/drivers/modbus/tools/test_survey.py, tests/drivers/modbus/tools/test_probe.py]}
  scan of registers that can only be read together: {status: todo, why: "the scan tries single addresses; if a device rejects a read of half a value, the value is found only within a block that the device returns in full"}
  probe: {status: done, proof: [tests/drivers/modbus/tools/test_probe.py]}

# Exemptions from the conformance suite. tests/conformance/test_laws.py checks all other laws.
conformance:
  device-clock: &no-time {status: exempt, why: "a response has no timestamp; values always get the gateway's time"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "devices are polled and send no events"}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
