# Features of the CAN driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: CAN 2.0 A and B, CAN FD, J1939, CANopen
stack: {status: done, how: "in-house decoder and sans-IO stacks in wire/; cantools parses databases, python-can opens adapters"}

peers:
  cantools: {status: done, proof: [tests/drivers/can/signals/test_signals_cantools.py]}
  can-j1939: {status: done, proof: [tests/drivers/can/j1939/test_j1939_peers.py]}
  canopen for Python: {status: done, proof: [tests/drivers/can/canopen/test_canopen_peers.py]}
  SocketCAN with emulated controllers in a virtual machine: {status: done, proof: [tests/drivers/can/test_linux_guest.py]}
  Wireshark: {status: done, proof: [tests/drivers/can/j1939/test_j1939_wireshark.py]}
  real adapters: {status: todo, kind: missing-test, why: "the build machines have no CAN hardware"}

bus:
  Linux network interfaces, with kernel filters, timestamps and drop counts: {status: done, how: "tested with a UDP socket in the ordinary tests, and with Debian's kernel and emulated controllers in qemu", proof: [tests/drivers/can/test_linux_guest.py, tests/drivers/can/bus/test_bus_socketcan.py, tests/drivers/can/test_can_driver.py]}
  interface state and bit rate, with the command that corrects them: {status: done, proof: [tests/drivers/can/bus/test_bus_interface_state.py]}
  the systemd unit is traced for denied system calls and paths: {status: todo, kind: missing-test, why: "the reference site has no CAN interface"}
  a systemd unit that sets up interfaces as root: {status: done, how: "checked with systemd's tools; the unit's commands run on a real kernel, with and without restart after bus-off", proof: [tests/drivers/can/test_linux_guest.py, tests/systemd/test_unit.py]}
  python-can adapters, read by a thread that passes frames on in batches: {status: done, proof: [tests/drivers/can/bus/test_bus_library.py, tests/drivers/can/bus/test_bus_multicast.py]}
  corrupt frames are counted and do not affect other frames: {status: done, proof: [tests/drivers/can/bus/test_bus_adapter_readers.py]}
  adapters that are unplugged, become unresponsive or go bus-off are reopened: {status: done, proof: [tests/drivers/can/bus/test_bus_library.py, tests/drivers/can/test_can_driver.py]}
  remote frames, CAN FD with bit rate switch, 11-bit and 29-bit identifiers kept distinct: {status: done, proof: [tests/drivers/can/bus/test_bus_socketcan.py, tests/drivers/can/bus/test_bus_library.py]}
  receive overload and full transmit queues: {status: done, proof: [tests/drivers/can/bus/test_bus_queues.py]}
  a reload does not affect other buses: {status: done, proof: [tests/drivers/can/test_can_reload.py]}
  arbitrary frames, with raw messages, J1939 and CANopen on one bus: {status: done, how: "100,000 random frames per test run, a million in script/torture", proof: [tests/drivers/can/test_can_random.py]}
  a backlog skips only frames that a later one supersedes: {status: done, proof: [tests/drivers/can/test_can_backlog.py]}
  a command counts as sent only once its frame was on the bus, and nothing is queued behind a stuck frame: {status: done, proof: [tests/drivers/can/bus/test_bus_confirmations.py, tests/drivers/can/test_linux_guest.py]}
  transmit confirmation with python-can adapters and Linux slcan:
    status: exempt
    risk: lost
    when: "With a python-can adapter or Linux's `slcan`, a command counts as `sent` once the adapter has accepted its frame. The frame may not have reached the bus."
    remedy: "Set `verify: readback`, or use an adapter that Linux supports as a network interface without `slcan`."
    why: "these adapters do not report that a frame was transmitted"
  a value keeps its timestamp until it is received again: {status: done, proof: [tests/drivers/can/test_can_timestamps.py]}

signals:
  real-world DBC files; invalid parts are skipped: {status: done, how: "each error is reported with its file and line; files that cantools can parse give the same result", proof: [tests/drivers/can/database/test_database_dbc.py, tests/drivers/can/signals/test_signals_torture.py]}
  KCD, SYM and ARXML files; invalid messages are skipped: {status: done, how: "parsed by cantools", proof: [tests/drivers/can/database/test_database_sym.py, tests/drivers/can/signals/test_signals_cantools.py, tests/drivers/can/database/test_database_arxml.py, "tests/drivers/can/database/test_database_dbc.py::test_invalid_kcd_message_is_skipped"]}
  big-endian signals in ARXML ECU extracts:
    status: todo
    kind: missing-test
    risk: wrong
    when: "Big-endian signals in an ARXML ECU extract are located as in cantools. This was not checked against a control unit, so they may be read from the wrong bits."
    remedy: "Compare these signals with known values, or use a DBC file."
    why: "`ComBitPosition` is read as the most significant bit"
  other database messages in a duplicated device: {status: todo, kind: not-planned, why: "a device with fixed identifiers can be duplicated only to another bus, because its copy would use the same frames"}
  AUTOSAR containers: {status: todo, kind: not-planned, why: "a container packs several messages into one frame; containers are skipped"}
  values and frames match those of cantools: {status: done, how: "every message of 36 public databases, with random payloads, decoded and encoded", proof: [tests/drivers/can/signals/test_signals_cantools.py]}
  nested, multiple and range multiplexers; reserved values; short frames: {status: done, proof: [tests/drivers/can/signals/test_signals_decoding.py]}
  missing messages, repeated frames, bits without a database: {status: done, proof: [tests/drivers/can/signals/test_signals_protocol.py]}
  commands as complete frames, sent once or repeated until they expire: {status: done, proof: [tests/drivers/can/signals/test_signals_encoding.py, tests/drivers/can/signals/test_signals_protocol.py]}
  declared outgoing messages, start values within limits, written values across a reload: {status: done, proof: [tests/drivers/can/test_can_outgoing.py, tests/drivers/can/test_can_reload.py]}
  start values compared with the limits of a tag that has expr or convert: {status: done, proof: ["tests/drivers/can/test_can_whole_frames.py::test_start_values_are_compared_in_the_unit_of_the_tag"]}
  an inhibited tag with `for` leaves its neighbours writable after a restart: {status: todo, kind: defect, why: "its value is never stored, so their commands are rejected until it is released and written"}
  the limits of a disabled device in a shared frame: {status: done, proof: ["tests/drivers/can/test_can_whole_frames.py::test_the_limits_of_a_disabled_device_apply_to_start_values"]}
  the limits of overlapping tags: {status: done, proof: ["tests/drivers/can/test_can_whole_frames.py::test_a_tag_cannot_take_an_overlapping_one_outside_its_limits"]}
  a J1939 message is identified by its PGN and sender: {status: done, proof: [tests/drivers/can/j1939/test_j1939_senders.py]}
  after a takeover in a redundant pair, no start value from the database replaces a written one: {status: done, proof: [tests/drivers/can/test_can_takeover.py]}
  cyclic messages after a takeover in a redundant pair:
    status: exempt
    risk: lost
    when: "After a takeover in a redundant pair, the partner does not continue cyclic messages with written signals."
    remedy: "Write the signals again after a takeover, all those of a message in one command."
    why: "resuming would write to a device without a command"
  several values of one command in a single frame: {status: done, how: "raw messages, J1939 and CANopen PDOs", proof: [tests/drivers/can/test_can_whole_frames.py]}
  counters and checksums, SAE J1850 and AUTOSAR E2E 1 and 2: {status: done, how: "tested with frames from another implementation", proof: [tests/drivers/can/signals/test_signals_protection.py]}
  messages without a declared cycle time are detected as missing if periodic, and stay good if sent on change: {status: done, proof: [tests/drivers/can/test_can_freshness.py]}
  a message that stops before its cycle time is learned:
    status: exempt
    risk: wrong
    when: "If a periodic message stops before the gateway has learned its cycle time, it looks like a message that is sent on change. Its values stay good."
    remedy: "Set `cycle` on the tag. `gateway check` names the messages that lack it."
  commands do not resend expired, stale or uncertain values of other signals in the frame: {status: done, proof: [tests/drivers/can/signals/test_can_set_points.py]}
  named states, long names, 64-bit integers, warnings from gateway check: {status: done, proof: [tests/drivers/can/signals/test_can_meanings.py]}
  single-frame responses to another OBD-II or UDS tester: {status: done, proof: ["tests/drivers/can/signals/test_can_meanings.py::test_responses_to_another_tester"]}
  polling one OBD-II or UDS value for each identifier: {status: done, proof: [tests/drivers/can/signals/test_diagnostic_polling.py]}
  OBD-II and UDS by name, and ISO-TP: {status: todo, kind: not-planned, why: "each identifier has one fixed request, and multi-frame responses are dropped"}
  imported maps yield the same values as the database, and each guess is reported: {status: done, how: "compared with cantools on public databases", proof: [tests/drivers/can/database/test_import_values.py]}
  finding tags in the console: {status: done, how: "with python-can on a serial adapter; not tested on SocketCAN", proof: [tests/drivers/can/test_can_browse.py]}
  a pair copies a database that was uploaded in a form: {status: todo, kind: defect, why: "a pair copies only YAML files and secrets; upload the same file on both gateways"}
  a replaced database changes the configuration's version: {status: todo, kind: defect, why: "the version does not cover databases; the fleet and shadows rely on its definition"}
  a repeated import in which a signal changes both its position and its factor, but not its unit: {status: done, proof: [tests/config/imports/test_import_maps.py]}
  device maps from databases, device map test cases, explanations of values: {status: done, proof: [tests/drivers/can/tools/test_can_import.py, tests/drivers/can/test_can_cases.py]}
  CAN FD in ARXML ECU extracts: {status: todo, kind: defect, why: "their messages are not marked as CAN FD"}

canopen:
  reading and writing objects by expedited and segmented SDO: {status: done, proof: [tests/drivers/can/canopen/test_canopen_sdo.py, tests/drivers/can/canopen/test_canopen_peers.py]}
  objects by PDO, with the mapping from the node or from its data sheet: {status: done, proof: [tests/drivers/can/canopen/test_canopen_nodes.py, tests/drivers/can/canopen/test_canopen_eds.py]}
  a PDO write keeps the current values of the other objects: {status: done, proof: ["tests/drivers/can/canopen/test_canopen_nodes.py::test_pdo_write_keeps_current_values_of_other_objects"]}
  heartbeat with consumer time, states, NMT commands: {status: done, proof: [tests/drivers/can/canopen/test_canopen_nodes.py, tests/drivers/can/canopen/test_canopen_peers.py]}
  emergency messages as events and as alarms: {status: done, proof: [tests/drivers/can/canopen/test_canopen_nodes.py, tests/drivers/can/test_can_faults.py]}
  vendor data sheets (EDS, DCF), and device maps generated from them: {status: done, proof: [tests/drivers/can/canopen/test_canopen_eds.py, tests/drivers/can/canopen/test_canopen_import.py]}
  on-demand reads regardless of the scan period, including from an offline node: {status: done, proof: [tests/drivers/can/canopen/test_canopen_nodes.py, tests/console/operating/test_reading_now.py]}
  frames validated by Wireshark: {status: done, proof: [tests/drivers/can/canopen/test_canopen_frames.py]}
  periodic PDOs that stop, with and without heartbeats: {status: done, proof: [tests/drivers/can/test_can_freshness.py]}
  SDO block transfer: {status: todo, kind: not-planned, why: "device values are short, and nodes must also support segmented transfers"}
  SYNC producer: {status: todo, kind: not-planned, why: "if no node sends SYNC, the gateway reads the objects of synchronous PDOs by SDO"}
  node guarding: {status: exempt, why: "CiA recommends the heartbeat instead"}
  LSS (node ID assignment): {status: exempt, why: "this is a task for the network configuration tool"}

j1939:
  devices identified by source address, or by NAME at any address: {status: done, proof: [tests/drivers/can/j1939/test_j1939_protocol.py, tests/drivers/can/j1939/test_j1939_nodes.py]}
  signals from databases, and common parameters without a database: {status: done, how: "each row of the table matches the public sources that it cites", proof: [tests/drivers/can/j1939/test_j1939_protocol.py, tests/drivers/can/wire/test_j1939_recording.py]}
  long messages (BAM, RTS/CTS) in both directions: {status: done, how: "tested with can-j1939 in a separate process, and with a recording from a tractor", proof: [tests/drivers/can/j1939/test_j1939_transport.py, tests/drivers/can/j1939/test_j1939_peers.py, tests/drivers/can/wire/test_j1939_recording.py]}
  messages above 1785 bytes (ETP) in both directions: {status: done, how: "tested up to 60,000 bytes with AgIsoStack++; a recording of that exchange is replayed as a test", proof: [tests/drivers/can/j1939/test_j1939_extended.py, tests/drivers/can/j1939/test_j1939_transport.py]}
  lost, duplicate and out-of-order packets, aborts, stalled senders, clear-to-send repeated or for zero packets: {status: done, proof: [tests/drivers/can/j1939/test_j1939_transport.py]}
  arbitrary frames: {status: done, how: "100,000 random frames per test run, a million in script/torture", proof: [tests/drivers/can/j1939/test_j1939_random.py]}
  the gateway's address, with arbitration and commanded address, including on a bus that echoes: {status: done, proof: [tests/drivers/can/j1939/test_j1939_nodes.py, tests/drivers/can/j1939/test_j1939_peers.py]}
  faults (DM1, DM2) as values, events and alarms: {status: done, proof: [tests/drivers/can/j1939/test_j1939_protocol.py, tests/drivers/can/j1939/test_j1939_trouble_codes.py, tests/drivers/can/j1939/test_j1939_peers.py]}
  SPN versions 1 to 3: {status: done, how: "the byte orders follow two generator controller manuals; no recording of such a device is available", proof: ["tests/drivers/can/j1939/test_j1939_trouble_codes.py::test_legacy_spn_conversion_methods"]}
  clearing faults (DM3, DM11), identification, other messages on request: {status: done, proof: [tests/drivers/can/j1939/test_j1939_protocol.py]}
  commands as messages, sent once or repeated until they expire: {status: done, proof: [tests/drivers/can/j1939/test_j1939_protocol.py, tests/drivers/can/j1939/test_j1939_peers.py]}
  frames validated by Wireshark: {status: done, proof: [tests/drivers/can/j1939/test_j1939_wireshark.py]}
  periodic requests, and values whose requests get no response: {status: done, proof: [tests/drivers/can/test_can_freshness.py]}
  one PGN to several destinations: {status: done, proof: [tests/drivers/can/signals/test_can_meanings.py]}
  TSC1 with priority, counter and checksum: {status: done, how: "follows the formulas in public implementations; not tested with an engine", proof: [tests/drivers/can/signals/test_can_set_points.py]}
  receiving NMEA 2000 fast packets: {status: done, proof: [tests/drivers/can/signals/test_can_meanings.py]}
  full NMEA 2000: {status: todo, kind: not-planned, why: "sending fast packets, group functions, repeating fields and a table of its PGNs are not implemented; short proprietary fast packets need fast_packet: true"}
  the kernel's J1939 stack as the peer, with short and long messages in both directions: {status: done, proof: [tests/drivers/can/test_linux_guest.py]}
  J1939-22 on CAN FD: {status: todo, kind: not-planned, why: "it packs several messages into one frame; the project knows of no device that uses it"}
  starting and stopping a generator: {status: todo, kind: not-planned, why: "no public source gives such a message; use the controller's Modbus map"}
  a second source for a generator's power, current and energy: {status: todo, kind: missing-test, why: "their layouts rest on canboat alone"}

recordings:
  candump log, asc, blf and trc files, as saved by users and programs: {status: done, how: "reading and writing are both tested, also against python-can", proof: [tests/drivers/can/recording/test_recording.py]}
  the time zone of recordings: {status: done, proof: ["tests/drivers/can/recording/test_recording.py::test_local_times_need_the_zone_in_which_they_were_written"]}
  a recording replayed through a bus and the gateway to the journal and MQTT: {status: done, proof: ["tests/system/protocols/test_can.py::test_a_tractor_gives_the_same_values_from_each_recording"]}
  MDF4: {status: todo, kind: not-planned, why: "MDF4 readers need numpy; loggers that write MDF4 come with a converter to asc"}

commands:
  an inhibit holds for overlapping signals: {status: done, proof: [tests/config/resolve/test_resolved_outputs.py]}
  an inhibit that is set while the device is disabled holds for overlapping signals: {status: done, proof: [tests/config/resolve/test_resolved_outputs.py]}
  an inhibit withdraws the frames of a transfer that has begun: {status: done, proof: ["tests/drivers/can/test_can_whole_frames.py::test_the_queued_frames_of_j1939_transfers_are_withdrawn", "tests/drivers/can/test_can_whole_frames.py::test_a_queued_sdo_write_is_withdrawn"]}
  no frame changes an inhibited signal, also after a restart, a reload or a takeover: {status: done, proof: [tests/drivers/can/test_can_whole_frames.py, tests/drivers/can/test_can_takeover.py]}
  a value that another sender changes while no gateway receives it:
    status: exempt
    risk: write
    when: "If another sender changes an inhibited signal while the gateway is not running, or in the second before a crash or a takeover, the stored value is outdated. A command for the same message sends it, until that sender's next frame arrives."
    remedy: "Let that sender repeat its message, or inhibit all writable tags of the message."
    why: "a CAN node cannot be asked for the values that it has received"
  a frame that has not reached an adapter on TCP is discarded with its command: {status: done, proof: [tests/drivers/can/bus/test_bus_over_tcp.py]}
  cyclic frames to an adapter on TCP are skipped during a cut, and a short cut or a slow line keeps the connection: {status: done, how: "tested with a simulated connection", proof: [tests/drivers/can/bus/test_bus_over_tcp.py]}
  a frame that the adapter holds can be withdrawn:
    status: exempt
    risk: write
    when: "If no node acknowledges a command's frame, the outcome is `unknown`. The adapter keeps the frame, and sends it when the bus recovers, however late."
    remedy: "There is no remedy in the gateway. Expect the command to run when you switch the other nodes on."

tools:
  sniff, record, replay, convert, probe: {status: done, proof: [tests/drivers/can/tools/test_can_tools.py, tests/drivers/can/tools/test_traffic.py]}
  a simulated engine and transmission: {status: done, proof: [tests/drivers/can/test_control_unit.py, "tests/system/protocols/test_can.py::test_set_point_reaches_engine_and_silent_engine_gets_bad_quality"]}
  ten device maps: {status: done, how: "tested with their own test cases, not with real devices", proof: [tests/pipeline/maps/test_device_maps.py]}

# Exemptions from the conformance suite. tests/conformance/test_laws.py checks all other laws.
conformance of raw CAN: &exemptions
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py, tests/conformance/test_requested_outputs.py]}
  device-clock: &no-time {status: exempt, why: "a frame has no timestamp; values are timestamped on arrival"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "frames have no timestamps, and arrive in the order in which they were sent"}
  reduced-grant: {status: exempt, why: "no rate or queue is negotiated"}
conformance of J1939: *exemptions
conformance of CANopen: *exemptions
