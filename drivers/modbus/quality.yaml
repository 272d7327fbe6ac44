# Features of the Modbus driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: Modbus (MODBUS Application Protocol Specification V1.1b3)
stack: {status: done, how: "in-house sans-IO stack in wire/, see docs/development/modbus.md"}

peers:
  pymodbus: {status: done, proof: [tests/drivers/modbus/polling/test_driver_interop.py]}
  mbpoll (libmodbus): {status: done, proof: [tests/drivers/modbus/wire/test_wire_interop.py]}
  Wireshark: {status: done, proof: [tests/drivers/modbus/wire/test_wire_line_interop.py]}
  real adapters: {status: todo, kind: missing-test, why: "all serial tests use pseudo-terminals; no real UART, USB adapter or parity was tested"}
  real devices: {status: exempt, why: "none was available"}
  unplugging a real USB adapter: {status: exempt, why: "none was available"}

transports:
  tcp: {status: done, proof: [tests/drivers/modbus/wire/test_wire_mbap.py, tests/drivers/modbus/polling/test_driver_interop.py]}
  tls: {status: done, how: "client and server; the role in a client's certificate determines its permissions", proof: [tests/drivers/modbus/polling/test_transport_interop.py, tests/drivers/modbus/test_transport.py, tests/drivers/modbus/serving/test_role.py, tests/system/protocols/test_server_transports.py]}
  udp: {status: done, proof: [tests/aio/transport/test_udp.py, tests/drivers/modbus/polling/test_transport_interop.py]}
  rtu: {status: done, proof: [tests/drivers/modbus/wire/test_wire_rtu.py, tests/drivers/modbus/polling/test_transport_interop.py, tests/aio/transport/test_serial.py]}
  ascii: {status: done, proof: [tests/drivers/modbus/wire/test_wire_ascii.py, tests/drivers/modbus/polling/test_transport_interop.py, tests/aio/transport/test_serial.py]}
  rtu over tcp, ascii over tcp: {status: done, proof: [tests/drivers/modbus/polling/test_transport_interop.py]}
  unplugging and reconnecting: {status: done, proof: [tests/aio/transport/test_serial.py, tests/drivers/modbus/polling/test_transport_interop.py]}
  a port that hangs or does not transmit does not delay other links: {status: done, proof: [tests/aio/transport/test_serial.py]}
  rs-485 direction control: {status: todo, kind: missing-test, why: "the bytes of TIOCSRS485 are compared with linux/serial.h, and a simulated kernel responds (tests/aio/transport/test_rs485.py); no port with an RS-485 mode was tested"}
  broadcasts on a serial line: {status: done, proof: [tests/drivers/modbus/test_transport.py]}

roles:
  client: {status: done, proof: [tests/drivers/modbus/polling/test_driver_interop.py]}
  server: {status: done, how: "tcp, tls, udp, rtu over tcp, rtu and ascii", proof: [tests/system/protocols/test_server_role.py, tests/system/protocols/test_server_transports.py, tests/drivers/modbus/test_sheet.py, tests/drivers/modbus/wire/test_wire_line_interop.py]}

functions:
  read (1, 2, 3, 4): {status: done, proof: [tests/drivers/modbus/wire/test_wire_interop.py, tests/drivers/modbus/polling/test_driver_interop.py]}
  write single (5, 6): {status: done, proof: [tests/drivers/modbus/polling/test_write.py, tests/drivers/modbus/polling/test_driver_interop.py]}
  write multiple (15, 16): {status: done, proof: [tests/drivers/modbus/polling/test_write.py, tests/drivers/modbus/polling/test_driver_interop.py]}
  mask write (22): {status: done, proof: [tests/drivers/modbus/polling/test_write.py, tests/drivers/modbus/polling/test_driver_interop.py]}
  read and write (23): {status: done, proof: [tests/drivers/modbus/test_function_23.py, tests/drivers/modbus/polling/test_driver_interop.py, tests/drivers/modbus/wire/test_wire_functions_interop.py]}
  # "wire": wire/ implements the function for client and server, and `gateway probe` can send it; tags do not use it.
  files (20, 21): {status: done, how: wire, proof: &functions [tests/drivers/modbus/wire/test_wire_pdu.py, tests/drivers/modbus/wire/test_wire_respond.py, tests/drivers/modbus/wire/test_wire_functions_interop.py]}
  fifo (24): {status: done, how: wire, proof: *functions}
  serial line diagnostics (7, 8, 11, 12): {status: done, how: wire, proof: *functions}
  custom codes: {status: done, how: wire, proof: [tests/drivers/modbus/wire/test_wire_pdu.py, tests/drivers/modbus/wire/test_wire_respond.py]}
  server id (17): {status: done, proof: [tests/drivers/modbus/polling/test_identify.py, tests/drivers/modbus/wire/test_wire_functions_interop.py]}
  device identification (43/14): {status: done, proof: [tests/drivers/modbus/polling/test_identify.py, tests/drivers/modbus/wire/test_wire_respond.py, tests/drivers/modbus/wire/test_wire_functions_interop.py]}
  CANopen general reference (43/13): {status: exempt, why: "the specification does not describe its contents; it is sent and received as bytes"}
  tags in files and FIFO queues: {status: todo, kind: not-planned, why: "there is no notation for their addresses"}

values:
  data types, byte and word orders: {status: done, proof: [tests/drivers/modbus/test_values.py, tests/drivers/modbus/polling/test_driver_interop.py]}
  data types of meters and inverters: {status: done, proof: [tests/drivers/modbus/test_value_types.py]}
  scale, invalid, range: {status: done, proof: [tests/drivers/modbus/test_values.py, tests/drivers/modbus/test_value_types.py]}
  writing a value whose scale factor is stored in the device: {status: done, proof: [tests/drivers/modbus/polling/test_write.py], how: "the factor is read before each write; if the device changes it in between, the old factor applies"}
  source timestamps: {status: exempt, why: "the protocol has none; values are timestamped when the response arrives"}

maps:
  device maps by name, with their sources and test cases: {status: done, proof: [tests/pipeline/maps/test_device_maps.py, tests/config/mapfiles/test_maps.py]}
  shifted maps: {status: done, proof: [tests/drivers/modbus/test_assemble.py]}
  finding tags in the console: {status: done, how: "each type and order reads the value that was shown, against pymodbus", proof: [tests/drivers/modbus/test_modbus_browse.py]}
  import from other programs; everything omitted is reported with its location: {status: done, proof: [tests/drivers/modbus/tools/test_importing.py, tests/drivers/modbus/tools/test_importing_tables.py, tests/drivers/modbus/tools/test_importing_homeassistant.py]}
  an edit of a stopped gateway that changes the use of a tag in `KW` or `Amps`: {status: done, how: "the tag stays as it was, and health warns until it has `primary`", proof: [tests/change/test_ratio_changes.py::test_an_edit_never_rescales_a_tag_as_a_side_effect]}
  maps tested with real devices:
    status: todo
    kind: missing-test
    risk: wrong
    common: "Modbus maps"
    when: "The shipped maps were not tried with real devices. A wrong register, type or factor can give a wrong value that is good."
    remedy: "Compare the values with the device's display, and correct a wrong tag under the device's [`tags`](../connect/maps.md)."
    why: "no device was available. Registers and types come from the source documents; five maps were fully cross-checked against two sources"
    proof:
      - tests/system/test_common_limits.py::test_a_key_under_tags_corrects_a_value_of_a_map
  maps agree with readings derived separately from their sources: {status: done, how: "model-labelled, served by pymodbus; nearly all readings are computed, not captured", proof: [tests/drivers/modbus/test_map_readings.py]}
  maps checked against frames of real devices: {status: todo, kind: missing-test, why: "few maps have them: of the separately derived readings, only those of goodwe-et and three of orno-we-517 are from real devices"}
  maps for ABB ACS580, Schneider Altivar, Acrel ADW300, Kamstrup MULTICAL and iDM heat pumps: {status: todo, kind: not-planned, why: "neither a complete register list from the maker nor two independent sources were found"}
  maps have the main values of their kind: {status: done, proof: [tests/pipeline/maps/test_catalogue.py]}
  set-points of maps are read-only until a tag has `write`: {status: done, proof: [tests/pipeline/maps/test_catalogue.py, tests/console/editing/test_entry_forms.py]}
  the form changes the address of one member of a device's own array: {status: todo, kind: not-planned, why: "`repeat` determines the addresses; remove the member and add a tag. A member from a template or map can get another address"}
  the spreadsheet export lists the members of a device's own array: {status: todo, kind: not-planned, why: "it keeps the `{n}` row with its `repeat`, as it is written in the file"}
  a map proposes the scan rate of a slow device: {status: todo, kind: not-planned, why: "a Huawei SDongle that takes more than a second per request cannot keep the default of 1s; the link says so, and the values arrive more slowly"}
  the form warns of a unit ID that is in use on the link: {status: todo, kind: defect, why: "a second device keeps the unit ID that the form fills in; only the review and `gateway check` warn of the duplicate"}
  the form's field "Template or map" omits replaced maps: {status: todo, kind: missing-test, why: "only the list of known devices is tested"}
  battery set-points of all hybrid inverters: {status: todo, kind: not-planned, why: "only the Deye, GoodWe, Sungrow and Victron maps have them; the limits and modes of other makes were not compared in two sources"}
  the same signs for all meters:
    status: exempt
    risk: wrong
    when: "In the meter maps, only active power and energy have uniform signs. Current, reactive power and most power factors keep the meter's own sign, so sums over different models can be wrong."
    remedy: "Check the signs under a known load, and reverse them with a negative `scale`."
    why: "most sources do not define the signs"
  every overflow of the EM24-DIN: {status: done, proof: [tests/pipeline/maps/test_device_maps.py]}
  energy totals of meters with tariffs: {status: done, how: "in the maps that end in `-full`; for the replaced ones, see docs/operate/upgrading.md", proof: [tests/drivers/modbus/test_map_readings.py]}
  the imported energy of the UMG 604 with tariffs: {status: todo, kind: missing-test, why: "one source assigns it to tariff 1, as the map's notes say"}

imported files:
  one rule for separators, quotes and invisible characters in all CSV tables: {status: done, proof: [tests/core/test_csv_reader.py]}
  two stray quotes in a CSV table:
    status: exempt
    risk: lost
    when: "In any CSV table, a cell that starts with a stray quote and a later cell that ends with one, such as `5\"`, form one valid cell. That is not detected if the rows differ in length or have spaces after their separators, or if no separator lies between the quotes. The rows are then joined."
    remedy: "Save the table with a spreadsheet program, which quotes such cells, or compare the number of imported rows."
  the guessed code page of an imported file:
    status: exempt
    risk: wrong
    when: "Any import guesses the code page of a file that is not Unicode. With few words outside ASCII, the guess can be wrong, and names and units are garbled: `Velocità` becomes `Velocitą`."
    remedy: "Check the guess that the import names. Correct it with [`--encoding`](commissioning-tables.md#csv-files), or save the file as UTF-8."

reading:
  a fast scan class overtakes a long scan: {status: todo, kind: defect, why: "scans are queued whole, in order; the link warns that it cannot keep its period"}
  few requests, with address gaps allowed or forbidden: {status: done, proof: [tests/drivers/modbus/test_planner.py]}
  values and atomic groups are never split: {status: done, proof: [tests/drivers/modbus/test_planner.py]}
  rejected addresses are identified, remembered, and retried later: {status: done, proof: [tests/drivers/modbus/polling/test_scan.py, tests/drivers/modbus/test_driver_rejections.py]}
  requests are shortened if a device rejects their length: {status: done, proof: [tests/drivers/modbus/test_driver_rejections.py]}
  a quality for each exception: {status: done, proof: [tests/drivers/modbus/test_driver_rejections.py]}
  one connection per host, more only if configured: {status: done, proof: [tests/config/test_cases_config.py, tests/drivers/modbus/test_transport.py]}
  several requests in flight: {status: done, proof: [tests/drivers/modbus/test_driver_schedule.py]}
  "`max_in_flight: auto`": {status: done, how: "tested with simulated devices that accept several concurrent requests, reject them, or mix up their responses; no real device was tested", proof: [tests/drivers/modbus/polling/test_parallel.py]}
  schedule without drift, overruns counted: {status: done, proof: [tests/drivers/modbus/test_driver_schedule.py]}
  coils as bits of one number, in one request: {status: done, proof: [tests/drivers/modbus/test_values.py, tests/drivers/modbus/test_values_in_blocks.py]}

faults:
  strict matching, late responses counted: {status: done, proof: [tests/drivers/modbus/wire/test_wire_client.py, tests/drivers/modbus/polling/test_driver.py]}
  garbage, partial frames, very slow responses, reset, no response: {status: done, proof: [tests/drivers/modbus/polling/test_driver.py]}
  all tags of a device go offline and come back together: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  connections that the device closes when idle, after several responses, or instead of responding: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  unresponsive connections are replaced, but not because of a single dead unit: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  devices that do not respond immediately after connecting: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  wrong transaction identifiers are reported, and accepted if configured: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  an invalid response for one tag leaves the other tags good: {status: done, proof: [tests/drivers/modbus/test_connection_habits.py]}
  reconnect with backoff: {status: done, proof: [tests/aio/test_endpoint.py, tests/drivers/modbus/polling/test_driver_interop.py]}
  a dead device does not slow the others: {status: done, proof: [tests/drivers/modbus/polling/test_driver.py]}
  retries use the free time, and delay no pulse or heartbeat: {status: done, proof: [tests/drivers/modbus/polling/test_retries.py]}
  a command never waits for a retry: {status: todo, kind: defect, why: "it can wait one `timeout` for a retry that is in flight"}
  no retry delays a heartbeat after a late response: {status: todo, kind: defect, why: "each silent device then gets its whole timeout once, because a slow one could otherwise never return"}
  quick retries on a line without gaps of 200 ms: {status: todo, kind: not-planned, why: "responding devices keep their scan rate, so the silent ones share one retry in 30 timeouts"}
  with three of 32 slaves dead on one serial line, the others keep 95 % of their rate: {status: done, proof: [tests/drivers/modbus/test_line_sharing.py]}
  frames that an adapter delivers in chunks: {status: done, proof: [tests/drivers/modbus/wire/test_wire_line_chunks.py]}
  an echo that follows noise: {status: done, proof: [tests/drivers/modbus/wire/test_wire_line_echo.py]}
  a server does not execute its own first response, if `echo` is not set: {status: done, proof: [tests/drivers/modbus/wire/test_wire_line_unknown_echo.py]}
  a client recognises the echo of a write before the first read, if `echo` is not set:
    status: exempt
    risk: wrong
    when: "On a serial line that echoes, the gateway mistakes the echo of a write for its confirmation until the first read reveals the echo."
    remedy: "Set `echo: true` on the link."
    why: "request and response of functions 5 and 6 are identical, so only the setting tells an echo from a frame"
  noise, truncated frames and late responses on a serial line: {status: done, proof: [tests/drivers/modbus/wire/test_wire_rtu.py, tests/drivers/modbus/wire/test_wire_ascii.py, tests/drivers/modbus/wire/test_wire_line_client.py]}
  a response later than twice its timeout, after a failed request: {status: done, proof: [tests/drivers/modbus/wire/test_wire_line_client.py]}
  such a response after a second stall or a reconnect:
    status: exempt
    risk: wrong
    when: "On a serial line, a response that is later than twice `timeout` can count for another request of the same shape, after a second stall or a reconnect. The link warns if it sees a surplus response."
    remedy: "Set `timeout` above the device's longest response time."
    why: "serial lines have no transaction identifiers"
  a device that responds but has stopped working is stale: {status: done, proof: [tests/drivers/modbus/polling/test_driver_vigil.py]}
  heartbeat for the device: {status: done, proof: [tests/conformance/test_heartbeats.py]}
  timeouts that adapt to the device: {status: done, proof: [tests/drivers/modbus/polling/test_driver_vigil.py]}
  a device that fails to respond only at some addresses: {status: todo, kind: defect, why: "the device is treated as dead; the gateway can locate a bad address only if the device rejects the request"}
  a serial server tells a repeated write from its echo:
    status: exempt
    risk: lost
    when: "Until a serial server has learned that its line has no echo, it ignores a write that repeats the previous one within 300 ms. The client gets no response to it."
    remedy: "Let the client also read, or repeat its writes more slowly."

writing:
  choice of function code: {status: done, proof: [tests/drivers/modbus/polling/test_write.py]}
  read-back: {status: done, proof: [tests/drivers/modbus/polling/test_write.py]}
  set-points are queued, or only the latest is kept: {status: done, proof: [tests/pipeline/commands/test_point_queue.py]}
  writes are never retried blindly: {status: done, proof: [tests/drivers/modbus/polling/test_driver_vigil.py]}
  command addresses and pairs of coils: {status: done, proof: [tests/drivers/modbus/test_outputs.py]}
  read-modify-write on a device that applies writes late: {status: done, proof: [tests/drivers/modbus/test_outputs.py]}
  read-modify-write just after a restart of the gateway: {status: done, proof: [tests/drivers/modbus/test_outputs.py]}
  a pulse ends after an outage, an inhibit, a reload or a kill: {status: done, proof: [tests/drivers/modbus/polling/test_pulses.py]}
  a bit is checked against a fresh reading of a word with limits: {status: done, proof: [tests/conformance/test_overlapping_tags.py]}
  limits of a word when the pulse of one of its bits ends: {status: done, proof: [tests/conformance/test_overlapping_tags.py]}
  a recipe is checked against expect before its first write: {status: done, proof: [tests/conformance/test_overlapping_tags.py]}
  a read-back does not repeat a long scan: {status: done, how: "the law single-read-back", proof: [tests/conformance/test_laws.py]}
  only the written tag of a short scan is read back: {status: todo, kind: not-planned, why: "a scan of up to 2 s, or one with guard reads, is repeated whole"}
  writes take priority over reads: {status: done, proof: [tests/drivers/modbus/polling/test_write.py]}
  broadcast (unit 0 on a serial line): {status: done, how: "write-only tags; the result is unknown, because no device confirms it", proof: [tests/drivers/modbus/test_transport.py]}

server:
  order of checks, limits, rejections: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}
  responses match libmodbus and pymodbus, or a clause explains the difference: {status: done, proof: [tests/drivers/modbus/wire/test_wire_differential.py]}
  broadcasts, listen only mode, event log, serial line counters: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}
  device identification split into responses of 253 bytes: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}
  allowed addresses, number of connections, idle timeout: {status: done, proof: [tests/aio/server/test_listener.py, tests/system/protocols/test_server_transports.py]}
  idle connections of a host that has filled the server: {status: todo, kind: defect, why: "a host that fills the server in a burst and then stops keeps its idle connections for up to 10 minutes; other hosts get at most half of `connections` in addition"}
  slow pollers while the server is full: {status: todo, kind: defect, why: "while the server is full, a client that polls less often than every 10 s can lose its connection before its second request"}
  no rejection prompts the client to retry a write: {status: done, how: "the server never returns exception 6; a rejection by the device or its driver gives exception 4", proof: [tests/drivers/modbus/wire/test_wire_respond.py, tests/drivers/modbus/wire/test_wire_line_server.py]}
  conversion by kind, shared registers, held values, tags that are only commands: {status: done, proof: [tests/drivers/modbus/serving/test_server_commands.py]}
  a step position in a register that it shares with other tags: {status: done, how: "check warns; a code that equals the position needs function 22, and is otherwise rejected", proof: [tests/conversions/test_shared_step.py]}
  the response to a write reports its result: {status: done, proof: [tests/drivers/modbus/wire/test_wire_respond.py]}
  the server ignores a write that its client has given up:
    status: exempt
    risk: write
    when: "If packets are lost, a Modbus client may give up a write, reconnect and write another value. Its operating system can deliver the first write afterwards, and the gateway's server executes it."
    remedy: "Let the client reset a connection that it gives up (`SO_LINGER` 0), or read the value back."
    why: "a host may have several connections, and Modbus has no time or sequence across them"

diagnosis:
  human-readable requests and responses: {status: done, proof: [tests/drivers/modbus/wire/test_wire_describe.py]}
  frames of a running link: {status: done, proof: [tests/cli/test_frames.py, tests/api/test_http.py, tests/drivers/modbus/wire/test_wire_client.py]}
  exceptions by code, wrong checksums, utilisation: {status: done, proof: [tests/drivers/modbus/wire/test_wire_client.py, tests/api/test_metrics.py]}

tools:
  simulator, every transport, every shipped map: {status: done, proof: [tests/drivers/modbus/tools/test_simulate.py, tests/drivers/modbus/test_simulator_units.py, tests/drivers/modbus/test_simulator_maps.py]}
  the driver reports no wrong value under any injected fault: {status: done, proof: [tests/drivers/modbus/tools/test_simulator_driver.py, tests/drivers/modbus/tools/test_simulator_faults.py]}
  simulated command addresses: {status: todo, kind: not-planned, why: "the simulator has only the addresses that tags read"}
  simulated device files, queues and diagnostics: {status: todo, kind: not-planned, why: "the simulator has the four tables and functions 17 and 43/14; on serial lines also 8, 11 and 12"}
  serial line timing on a pseudo-terminal: {status: exempt, why: "a pseudo-terminal delivers bytes immediately; only the silent interval before a response is preserved"}
  scan: {status: done, proof: [tests/drivers/modbus/tools/test_survey.py, tests/drivers/modbus/tools/test_probe.py]}
  scan of registers that can only be read together: {status: todo, kind: defect, why: "the scan tries single addresses; if a device rejects a read of half a value, the value is found only within a block that the device returns in full"}
  SunSpec discovery, compared with pysunspec2: {status: done, proof: [tests/drivers/modbus/test_sunspec.py, tests/console/editing/test_device_catalogue.py]}
  a map that does not fit gives no good value: {status: done, proof: [tests/drivers/modbus/polling/test_guards.py]}
  SunSpec chains with a wrong length in a repeating or vendor model: {status: done, how: "a remark names the first skipped model, which is not imported", proof: [tests/drivers/modbus/test_sunspec.py::test_a_model_that_a_possible_length_hides_is_reported]}
  SunSpec sync groups and network addresses: {status: todo, kind: not-planned, why: "points that must be written in one request are read-only; ipaddr, ipv6addr and eui48 are skipped with a remark"}
  a SunSpec tag that has become invalid is still a fault after a restart: {status: todo, kind: defect, why: "whether it ever had a good value is kept only in memory, so it then counts as not implemented; its quality stays bad"}
  parts of a slow scan with expect or distant scale factors: {status: done, how: "they wait for the last check, and keep their own times", proof: [tests/drivers/modbus/test_long_scans.py::test_the_values_of_a_slow_scan_with_expect_have_the_times_of_their_responses]}
  probe: {status: done, proof: [tests/drivers/modbus/tools/test_probe.py]}

# Exemptions from the conformance suite. tests/conformance/test_laws.py checks all other laws.
conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  slow-line: {status: done, proof: [tests/conformance/test_laws.py]}
  long-scan: {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: done, proof: [tests/conformance/test_laws.py]}
  single-read-back: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  device-clock: &no-time {status: exempt, why: "a response has no timestamp; values always get the gateway's time"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "devices are polled and send no events"}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}

denied access:
  an import names an unreadable directory: {status: done, proof: [tests/systemd/test_denials.py]}
