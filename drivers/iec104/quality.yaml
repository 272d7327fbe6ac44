# Features of the IEC 60870-5-104 driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
#
# The standard is not freely available and was not read. Sources: the dissectors of Wireshark (packet-iec104.c) and scapy
# (scapy.contrib.scada.iec104, which cites the clauses); the interoperability lists (clause 9) of GE C60, F650 and UR, ABB
# RER615 and Beckhoff TF6500; Beckhoff's pages on the types; the descriptions of Apache PLC4X; the behaviour, not the
# code, of lib60870-C; and two captures from the Information Trust Institute (tests/drivers/iec104/captures.txt).
#
# Peer in the tests: c104 2.2.1, which is lib60870-C with Python bindings.
protocol: IEC 60870-5-104, and IEC 60870-5-101 as the controlling station
stack: {status: done, how: "in-house sans-IO stack in wire/"}

peers:
  c104 (lib60870-C): {status: done, proof: [tests/drivers/iec104/test_iec104_interop.py]}
  hat-drivers (IEC 101): {status: done, proof: [tests/drivers/iec104/test_iec101_peers.py]}
  Scapy: {status: done, proof: [tests/drivers/iec104/test_iec104_scapy.py]}
  Wireshark: {status: done, proof: [tests/drivers/iec104/test_iec104_wireshark.py]}
  real stations and control centres: {status: exempt, why: "none was available"}

frames:
  I, S and U frames in any segmentation, several ASDUs in one segment: {status: done, proof: &apci [tests/drivers/iec104/wire/test_iec104_apci.py, tests/drivers/iec104/test_iec104_wireshark.py]}
  a wrong start octet or a length below 4 closes the connection: {status: done, proof: *apci}
  U frames with no function or with two are logged and ignored: {status: done, proof: [tests/drivers/iec104/wire/test_iec104_session.py]}
  unused octets and bits of S and U frames are ignored: {status: done, proof: *apci}

connection:
  STARTDT and STOPDT in both station roles, including the unconfirmed states: {status: done, proof: &session [tests/drivers/iec104/wire/test_iec104_session.py, tests/drivers/iec104/test_iec104_interop.py]}
  state diagrams of clause 5.3: {status: todo, kind: missing-test, why: "the diagrams were not available. The states and the reasons for closing a connection follow lib60870-C: an S frame sent to a stopped station closes the connection, and an I frame sent to a controlling station that is waiting for STARTDT con is accepted"}
  k and w, acknowledgement in I and S frames, sequence number wrap-around: {status: done, proof: *session}
  t1, t2, t3 and test frames: {status: done, proof: *session}
  t0: {status: done, how: "the timeout for establishing a connection", proof: [tests/drivers/iec104/test_iec104_driver.py, tests/drivers/iec104/test_iec104_driver_faults.py]}
  t1 with a peer that stops responding: {status: done, proof: [tests/drivers/iec104/test_iec104_interop.py]}
  the session's caller decides when frames are acknowledged, and is warned when t2 expires: {status: done, proof: *session}
  ASDUs that precede invalid data are still delivered: {status: done, proof: *session}
  disconnects and delays cause no loss or reordering, and only unacknowledged data is resent: {status: done, proof: [tests/drivers/iec104/wire/test_iec104_link.py]}
  mutual TLS: {status: done, how: "with c104 as the station, which rejects clients without a certificate", proof: &probe [tests/drivers/iec104/serving/test_iec104_probe.py]}
  IEC 62351-3 rules on renegotiation, revocation and cipher suites: {status: todo, kind: not-planned, why: "that standard is not freely available and was not read. The gateway uses TLS 1.2 or later, with the cipher suites of the system's OpenSSL"}

asdu:
  sizes of cause, common address and object address; originator, test and P/N bits; SQ in both directions: {status: done, proof: &asdu [tests/drivers/iec104/test_iec104_asdu.py]}
  field sizes other than those of 104, with a peer: {status: done, how: "1, 1 and 2, with hat-drivers", proof: [tests/drivers/iec104/test_iec101_peers.py]}
  types 1, 3, 5, 7, 9, 11, 13, 15, 20 and 30 to 40: {status: done, how: "the same values as c104 in both directions", proof: &peers [tests/drivers/iec104/test_iec104_interop.py, tests/drivers/iec104/test_iec104_wireshark.py]}
  quality of types 7 and 33 from c104: {status: todo, kind: missing-test, why: "c104 2.2.1 always sends bitstrings with quality 0; Wireshark decodes the quality that the gateway sends"}
  type 21: {status: done, how: "Wireshark decodes it; not tested with c104", proof: [tests/drivers/iec104/test_iec104_wireshark.py]}
  commands 45 to 51 and 58 to 64: {status: done, proof: *peers}
  value of types 51 and 64 from c104: {status: todo, kind: missing-test, why: "c104 2.2.1 always sends 0; it receives the values that the gateway sends correctly"}
  types 100, 101, 102, 103, 107: {status: done, proof: *peers}
  types 70, 105, 110, 111, 112: {status: done, how: "Wireshark decodes them; type 70 also occurs in a capture", proof: &wireshark [tests/drivers/iec104/test_iec104_wireshark.py, tests/drivers/iec104/test_iec104_asdu.py]}
  file transfer types 120 to 125: {status: done, how: "the octets match a published trace", proof: &files [tests/drivers/iec104/wire/test_iec104_files.py]}
  types 113, 126 and 127: {status: done, how: "scapy decodes them, and its authors had access to the standard", proof: &scapy [tests/drivers/iec104/test_iec104_scapy.py]}
  types 2 to 16 with CP24Time2a: {status: done, how: "104 does not use them; Wireshark decodes them", proof: *wireshark}
  types 17 to 19, 104, 106: {status: done, how: "104 does not use them; scapy decodes them", proof: *scapy}
  other types: {status: done, how: "kept as raw octets", proof: *asdu}
  all causes of transmission: {status: done, how: "the names follow Wireshark 4.0; every number from 0 to 63 is preserved", proof: *asdu}
  permitted cause and number of objects in a request: {status: done, how: "the codec decodes and encodes every combination; the server responds to invalid ones with the matching negative cause", proof: [tests/drivers/iec104/test_iec104_controlled.py, tests/drivers/iec104/serving/test_iec104_requests.py]}
  an ASDU with a wrong length is logged and acknowledged, and affects nothing else: {status: done, how: "as client and as server", proof: [tests/drivers/iec104/test_iec104_asdu.py, &doubtful tests/drivers/iec104/test_iec104_doubtful.py, tests/drivers/iec104/test_iec104_controlled.py]}
  arbitrary octets: {status: done, how: "in bounded time and memory", proof: [tests/drivers/iec104/wire/test_iec104_fuzz.py, tests/drivers/iec104/test_iec104_any.py]}
  NaN with a payload: {status: todo, kind: defect, why: "a signalling NaN is decoded as a quiet NaN, which changes its octets"}

time:
  the hour of CP24Time2a from the station's clock message, or a marked time: {status: done, proof: [tests/drivers/iec104/polling/test_iec104_short_times.py]}
  CP56Time2a and CP24Time2a with IV, SU, substituted and reserved bits: {status: done, proof: [tests/drivers/iec104/wire/test_iec104_timetag.py, tests/drivers/iec104/test_iec104_wireshark.py]}
  the century of the two-digit year: {status: todo, kind: missing-test, why: "read as 2000 to 2099; no source confirms this for years from 70 on"}
  a year above 99, as one captured device sends it: {status: done, how: "shown as received, and not converted to a calendar time", proof: [tests/drivers/iec104/wire/test_iec104_timetag.py]}

controlling station:
  value, quality and time of every type: {status: done, how: "a driver with a journal, connected to c104", proof: [tests/drivers/iec104/test_iec104_information.py, tests/drivers/iec104/test_iec104_zone.py, &c104driver tests/drivers/iec104/polling/test_iec104_driver_interop.py]}
  interrogation after each connection and initialisation, periodically, and by group: {status: done, proof: &driver [tests/drivers/iec104/test_iec104_driver.py]}
  an event during an interrogation is newer than the interrogated value: {status: done, proof: *driver}
  points missing from a complete interrogation become bad; points missing from an incomplete one do not: {status: done, proof: [*doubtful]}
  all points of a station become bad if it stops responding or disappears while other stations remain: {status: done, proof: [*doubtful]}
  counter interrogation with freeze: {status: done, how: "tested with a scripted station; with c104, counters are interrogated without a freeze", proof: *driver}
  clock synchronisation, only while the gateway's clock is synchronised: {status: done, proof: [tests/drivers/iec104/test_iec104_driver.py, *c104driver]}
  direct and select-before-operate commands, termination, read-back, limits, late responses: {status: done, proof: [tests/drivers/iec104/test_iec104_commands.py, *c104driver]}
  "`acknowledge: received`": {status: done, proof: [tests/drivers/iec104/test_iec104_driver.py, tests/drivers/iec104/test_iec104_storms.py]}
  frames are acknowledged once they are on disk; a slow journal stops data transfer: {status: done, proof: [tests/drivers/iec104/test_iec104_driver.py, tests/drivers/iec104/test_iec104_storms.py]}
  disconnects, slow disks and crashes lose or reorder no event, and only unacknowledged events are duplicated: {status: done, how: "200 seeds in virtual time, or any number with --fuzz; another test kills the real gateway", proof: [tests/drivers/iec104/test_iec104_storms.py, tests/system/protocols/test_iec104_stations.py]}
  20,000 spontaneous values, none lost: {status: done, proof: [*c104driver]}
  redundancy groups, several hosts: {status: done, how: "in virtual time", proof: [tests/drivers/iec104/test_iec104_driver_faults.py, tests/drivers/iec104/test_iec104_storms.py]}
  redundancy groups with a third-party station: {status: todo, kind: missing-test, why: "c104 does not support redundancy groups as a station"}
  a station that silently switches its data to another client: {status: done, how: "after t3 without traffic the gateway sends an S frame, and stations based on lib60870 then close the connection; tested in virtual time", proof: [tests/drivers/iec104/test_iec104_driver_faults.py]}
  an additional interrogation after delayed data: {status: done, proof: *driver}
  a station that is back is read within seconds: {status: todo, kind: defect, why: "IEC 101 has its own retry rule for silent stations, and a failed interrogation is repeated only after a minute"}
  periodic values within the deadband are not repeated: {status: done, proof: *driver}
  test, reset process, read and parameters with `gateway probe iec104`: {status: done, how: "for parameters only the frames are checked, because c104 does not accept parameters", proof: *probe}
  finding tags in the console: {status: done, how: "against c104; events are not acknowledged", proof: [tests/drivers/iec104/test_iec104_browse.py]}
  fetching files with `gateway probe iec104`: {status: done, how: "from the gateway's own server; the octets match a published trace", proof: [tests/drivers/iec104/wire/test_iec104_files.py, tests/drivers/iec104/serving/test_iec104_probe.py]}
  sending files with `gateway probe iec104`: {status: done, how: "to the gateway's own server, using the same message sequence as lib60870-C", proof: *probe}
  sending files to a third-party station: {status: todo, kind: missing-test, why: "c104 does not accept files"}
  query log with `gateway probe iec104`: {status: done, how: "sent to the gateway's own server; an ordinary file transfer follows", proof: *files}

changes:
  served addresses and waiting events keep their meaning: {status: done, proof: [tests/pipeline/delivery/served/test_served_addresses.py, tests/pipeline/delivery/served/test_waiting_events.py]}

diagnosis:
  human-readable frames: {status: done, proof: *asdu}
  frames of a running session: {status: done, proof: *session}
  frames in a file, checked by `gateway validate`: {status: done, proof: [tests/drivers/test_frame_validation.py]}
  stations simulated from a configuration: {status: done, proof: [tests/drivers/iec104/test_iec104_simulate.py]}

controlled station:
  any point as an information object; events have a time tag, responses do not: {status: done, how: "c104 receives every type", proof: &c104server [tests/system/protocols/test_iec104_server.py]}
  spontaneous, cyclic, background scan, on request: {status: done, proof: &served [tests/drivers/iec104/test_iec104_controlled.py]}
  return information caused by a remote command (cause 11), followed by the termination: {status: done, proof: &switching [tests/drivers/iec104/serving/test_iec104_switching.py]}
  a station's own causes 11 and 12, and its termination: {status: done, proof: *switching}
  a moving switch rejects further commands of the server's control centres: {status: done, how: "after a double command", proof: *switching}
  the same for DNP3 masters, other servers and other senders: {status: todo, kind: defect, why: "only the IEC 104 and 101 server follows a commanded position. Their second command reaches the station, unless the tag has `termination: wait` or `verify: readback`"}
  cause 11 for a control centre that is away during a restart: {status: done, how: "for the events of IEC 104 and 101 stations", proof: *switching}
  the same for other points: {status: todo, kind: defect, why: "for other protocols, for converted points and for a position that was only interrogated, the last 16 commands of an object are remembered in memory. After a restart of the gateway or the server, their queued changes are sent as spontaneous"}
  status events go before measurements: {status: done, proof: [tests/pipeline/delivery/served/test_status_first.py]}
  a status event interrupts the response to an interrogation: {status: todo, kind: defect, why: "it waits for the end of the response, which takes a second for 1,000 measurements at 64 kbit/s"}
  a test client does not take the events of a control centre that is away: {status: done, how: "until it has been connected for longer", proof: [tests/pipeline/delivery/served/test_client_addresses.py]}
  the same if the test client has been connected for longer than the control centre:
    status: exempt
    risk: lost
    when: "Without `clients`, a test client that has been connected for longer in all than the control centre, or for a week, counts as the centre. It takes the events of a centre that is away: after 24 hours, or at once if it is 24 hours ahead. This also applies to a DNP3 master without `allow`."
    remedy: "List the control centre's addresses under `clients`, or in the master's `allow`."
    why: "a client has no identity but its address, so this looks like a centre and a visitor, or a centre that has moved"
  no event is repeated while a queue waits for another address: {status: todo, kind: defect, why: "a rollback to 0.6.0 repeats the events that are kept. After a restart, they count as waiting until a client connects. After a change of address, a station's next response repeats unchanged states once. This also applies to DNP3"}
  an edit of a device repeats no unchanged state: {status: done, proof: [tests/pipeline/delivery/served/test_kept_sessions.py, tests/drivers/iec104/serving/test_iec104_switching.py]}
  the same in every case: {status: todo, kind: defect, why: "states are repeated as events if the edit also restarts the server, for a centre that is away during two edits, for the later parts of a scan that arrives in parts, and for a DNP3 master if another master reads values before the device has been read again"}
  a freeze returns a current total, or marks it: {status: done, proof: [tests/drivers/iec104/serving/test_iec104_counter_freeze.py]}
  a control centre learns of a device's lost events: {status: exempt, why: "the protocol has no such indication, and no tag shows it; the link has a warning, which raises a system alarm"}
  an edit keeps the connections: {status: done, proof: [tests/pipeline/delivery/served/test_kept_sessions.py]}
  suppression of a switch's intermediate state: {status: done, how: "for tags of IEC 104, IEC 101 and DNP3", proof: [tests/drivers/iec104/test_iec104_intermediate.py]}
  each redundancy group gets every event once and in each point's order, across disconnects, stops and restarts: {status: done, how: "only unconfirmed events are resent", proof: [tests/drivers/iec104/test_iec104_cuts.py]}
  20,000 values as fast as possible, none lost: {status: done, proof: *c104server}
  every committed event arrives after SIGKILL under load: {status: done, how: "events that were confirmed in the last few tenths of a second may be resent", proof: *c104server}
  two control centres not named in `clients` do not consume each other's events: {status: done, proof: *served}
  only the newest connection of each group is started; other addresses are rejected: {status: done, proof: *served}
  general and group interrogation return a consistent snapshot, followed by later events: {status: done, proof: *served}
  counter interrogation, freeze: {status: done, proof: *served}
  counter reset: {status: exempt, why: "rejected, because the counters belong to the devices"}
  each freeze advances the sequence number of counters from other protocols: {status: done, proof: *served}
  a control centre gets each event once, also with a slow or corrected clock: {status: done, proof: [tests/simulation/gateway/test_stories.py::test_a_centre_gets_an_event_once_after_a_clock_correction, tests/pipeline/flow/test_server_feed.py]}
  after a restart, a control centre ends with the state of the gateway: {status: done, how: "a law of the simulator, which has no server in a pair", proof: [tests/simulation/gateway/test_stories.py::test_a_saved_story_obeys_the_laws, tests/pipeline/flow/test_server_feed.py]}
  a set-point's mirror is sent between its confirmation and its termination: {status: done, proof: [tests/drivers/iec104/serving/test_iec104_mirrors.py]}
  read, test command, end of initialisation: {status: done, proof: *served}
  clock synchronisation: {status: done, how: "rejected, or confirmed without setting the gateway's clock", proof: *served}
  the time of a control centre for its events and commands: {status: done, proof: [tests/drivers/iec104/serving/test_iec104_group_clock.py]}
  the newest event of any tag is valid after an outage with a restart or a crash: {status: done, how: "the DNP3 server shares the code", proof: [tests/drivers/iec104/serving/test_iec104_outages.py::test_the_newest_event_is_valid_after_an_outage_with_a_restart]}
  the same after a crash just after the outage began:
    status: todo
    kind: defect
    risk: wrong
    when: "If the gateway crashes in the first two seconds of a device's outage, the replayed events may be older than the invalid one, with no later event. A log that is sorted by time then ends as invalid. This also applies to the DNP3 server."
    remedy: "Interrogate the gateway, or read the log in the order of arrival."
    why: "an outage is saved within a second, but not in the commit of its events"
  bad points keep their last values: {status: done, proof: [tests/drivers/iec104/serving/test_iec104_last_values.py, tests/system/protocols/test_iec104_server.py]}
  changes of a cyclic value while its station flags it as invalid: {status: done, proof: [tests/drivers/iec104/serving/test_iec104_last_values.py::test_changes_of_a_flagged_cyclic_value_pass_only_to_the_centre]}
  reset process: {status: done, how: "rejected, or accepted with qualifier 1", proof: *served}
  direct and select-before-operate commands of every type, confirmed with the device's result: {status: done, proof: [tests/system/protocols/test_iec104_server.py, tests/drivers/iec104/test_iec104_controlled_commands.py]}
  selection timeout, deactivation, selections end with their connection: {status: done, proof: &commands [tests/drivers/iec104/test_iec104_controlled_commands.py]}
  pulses of single commands, steps, objects that are only commands: {status: done, how: "passed on or rejected", proof: [tests/drivers/iec104/test_iec104_operations.py]}
  QU of double and step commands: {status: done, how: "short and long pulses reach IEC 104 stations", proof: [tests/drivers/iec104/test_iec104_qualifiers.py]}
  QL, QU above 3: {status: done, how: "passed on to IEC 104 stations, and otherwise rejected, except with OFF", proof: [tests/drivers/iec104/test_iec104_qualifiers.py]}
  commands with an old time tag: {status: done, how: "rejected; while the gateway's clock is not synchronised, all time-tagged commands are rejected, except with `clock: use`", proof: *commands}
  unknown type, cause, common address and object address: {status: done, proof: *served}
  floods, half-open connections, repeated reconnects, commands while data transfer is stopped: {status: done, proof: *served}
  which connection is closed when two in a group are started: {status: todo, kind: missing-test, why: "the gateway closes the older connection. The standard was not available; lib60870 stops the older connection and keeps it open"}
  mutual TLS: {status: done, proof: *c104server}
  IEC 62351-3 session resumption and renegotiation, revocation lists: {status: todo, kind: not-planned, why: "the behaviour is that of Python's ssl module"}
  thresholds for measured values (110 to 113): {status: done, how: "sets a deadband for one group until the gateway restarts; kinds and qualifiers follow lib60870-C, and Wireshark decodes the responses", proof: [tests/drivers/iec104/test_iec104_controlled.py, tests/drivers/iec104/serving/test_iec104_event_encoder.py]}
  smoothing factor, low and high limit (110 to 112): {status: todo, kind: not-planned, why: "stored and confirmed as not in operation (POP); they have no effect"}
  parameters with separate addresses, in interrogations, for periodic transmission (113): {status: todo, kind: not-planned, why: "a parameter has the address of its measured value, because no peer was seen to use other addresses; periodic transmission is rejected, because the configuration defines it"}
  files that clients fetch (120 to 125): {status: done, how: "tested with the gateway's own client; the octets match a published trace", proof: [tests/drivers/iec104/wire/test_iec104_filing.py, &served_files tests/drivers/iec104/serving/test_iec104_controlled_files.py]}
  directory (126): {status: done, how: "request and response use cause 5 and the last file is marked, as in stations based on lib60870-C; Wireshark decodes only the header", proof: [*served_files]}
  files that clients send: {status: done, how: "stored in one folder with a limit, and confirmed once they are on disk; tested with the gateway's own client, using the same message sequence as lib60870-C", proof: [*served_files]}
  query log (127): {status: done, how: "returns what changed in a folder within a given period; tested with the gateway's own client, because no peer sends the request", proof: [*served_files]}
  a signal list with scales, structured addresses and commands in their own rows: {status: done, proof: [tests/config/imports/test_utility_lists.py, tests/system/substation/test_workbook.py]}
  a signal list's command rows are not converted by the rows of their signals: {status: done, proof: [tests/config/imports/test_command_rows.py]}
  a common address in octets that a spreadsheet has saved as a number: {status: todo, kind: not-planned, why: "1.10 is saved as 1.1 and 1.0 as 1, which the import cannot detect. The preview shows the resulting address. Format the cells as text, or write 1/10"}
  the position of a command whose served signal alone is inverted: {status: todo, kind: not-planned, why: "a served point has one expr for both directions, so the import serves the command with command_only, and its termination follows the confirmation. Invert a single point in the tag's expr instead"}
  structured object addresses of two octets in a signal list, or in two orders: {status: todo, kind: not-planned, why: "a spreadsheet reads 10.20 as 10.2, so only three octets are accepted. One order applies to the source and the servers"}
  a form requires the scale of a float while the draft has other errors: {status: done, proof: [tests/pipeline/plan/test_served_numbers.py]}
  a batch of flagged values passes served expressions in linear time: {status: todo, kind: defect, why: "each one searches the batch"}
  clients that request only changes learn that an unread tag is overdue: {status: todo, kind: defect, why: "its value and quality stay the same"}
  a tag whose pulse the gateway times performs the pulse of a double command, or rejects it: {status: done, proof: [tests/drivers/iec104/test_iec104_qualifiers.py, tests/conversions/test_every_pair.py]}

# Exemptions from the conformance suite. tests/conformance/test_laws.py checks all other laws.
IEC 101:
  balanced and unbalanced lines, and several stations on a line: {status: done, how: "with hat-drivers on a pseudo-terminal, without parity; Wireshark decodes the gateway's frames", proof: [tests/drivers/iec104/test_iec101_peers.py]}
  an event is on disk before it is acknowledged, but a command does not wait for the disk: {status: done, proof: &line [tests/drivers/iec104/test_iec101_line.py]}
  noise and disconnects lose or repeat no event and no command: {status: done, proof: *line}
  a dead station does not block the line: {status: done, proof: *line}
  a command that waits for its turn is not sent after its result or an inhibit: {status: done, proof: [tests/drivers/iec104/test_iec101_line.py, tests/conformance/test_laws.py]}
  the last unacknowledged IEC 101 frame after a restart of the gateway: {status: todo, kind: not-planned, why: "the gateway must reset the link, and the station decides whether it repeats or discards that frame"}
  "`gateway probe` and `gateway validate` for IEC 101": {status: todo, kind: not-planned, why: "use the console's Test, Find tags on a running link, and `gateway frames`"}
  IEC 101 delay acquisition, broadcasts, redundant lines and the controlled station: {status: todo, kind: not-planned, why: "a station's clock is set late by the time that the frame needs, including any repeats"}

conformance:
  switching: {status: done, proof: [tests/conformance/test_laws.py]}
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  reduced-grant: {status: exempt, why: "nothing is negotiated: both stations are configured with k, w and the timers"}
