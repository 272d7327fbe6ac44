# Features of the DNP3 driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
#
# IEEE 1815 is not freely available and was not read. Sources: Wireshark's dissector (packet-dnp.c); the behaviour, not
# the code, of opendnp3 and its fork yadnp3; the device profiles of ABB REB650 and Altus Nexto; captures from the
# Information Trust Institute (tests/drivers/dnp3/captures.txt); the formal model of Secure Authentication by Cremers,
# Dehnel-Wild and Milner. For the parts of Secure Authentication that no peer implements: go-dnp3 by otfabric, whose
# tests quote IEEE 1815-2012 by clause, the secauth library of opendnp3 2, and the tests of DNP3-EXTRA, a fork of
# opendnp3. Where these sources leave a choice, the driver follows opendnp3.
#
# Peers in the tests: `opendnp3` is yadnp3 3.2.1 in a separate process; dnp3py 0.6 and py1815 0.3 run on every machine.
protocol: DNP3 (IEEE 1815)
stack: {status: done, how: "in-house sans-IO stack in wire/"}

peers:
  opendnp3: {status: done, proof: [tests/drivers/dnp3/test_dnp3_interop.py]}
  dnp3py: {status: done, proof: [tests/drivers/dnp3/test_dnp3_dnp3py.py]}
  py1815: {status: done, proof: [tests/drivers/dnp3/test_dnp3_py1815.py]}
  Wireshark: {status: done, proof: [tests/drivers/dnp3/serving/test_dnp3_served_wireshark.py]}
  real outstations and control centres: {status: exempt, why: "none was available"}

link:
  frames in any segmentation, after noise and missing octets: {status: done, proof: &link [tests/drivers/dnp3/wire/test_dnp3_link.py, tests/drivers/dnp3/wire/test_dnp3_wireshark.py]}
  confirmed data, reset, frame count, test, status, keep-alive: {status: done, how: "tested between the gateway's own master and outstation over a link that loses frames, and with dnp3py, which confirms the master's frames", proof: [tests/drivers/dnp3/wire/test_dnp3_link.py, tests/drivers/dnp3/test_dnp3_dnp3py.py]}
  broadcasts, self-address, several stations on one shared link: {status: done, proof: &channel [tests/drivers/dnp3/wire/test_dnp3_channel.py]}
  broadcasts with a peer: {status: done, how: "py1815 sends broadcasts, and interprets the three broadcast addresses in the same way", proof: &broken [tests/drivers/dnp3/test_dnp3_py1815.py]}
  self-address with a peer: {status: todo, kind: missing-test, why: "not tested with any peer"}
  RS-485 lines: {status: todo, kind: missing-test, why: "never tested on a real RS-485 line"}
  collision avoidance on RS-485 lines: {status: todo, kind: not-planned, why: "unsolicited responses are sent without it"}

transport:
  segments, duplicates, gaps, oversized fragments: {status: done, proof: [tests/drivers/dnp3/wire/test_dnp3_transport.py]}
  a gap ends the fragment: {status: todo, kind: missing-test, why: "opendnp3 ignores the segment and waits for the expected one; no source shows what the standard requires"}

objects:
  qualifiers 00 01 02 06 07 08 09 17 28 39 5B, and others of the same form: {status: done, proof: &objects [tests/drivers/dnp3/wire/test_dnp3_objects.py, tests/drivers/dnp3/wire/test_dnp3_wireshark.py]}
  groups 1 2 3 4 10 11 12 13 20 21 22 23 30 32 34 40 41 42 50 51 52 60 80 110 111: {status: done, how: "Wireshark decodes the same values", proof: *objects}
  group 43: {status: done, how: "except the second object of variations 1 and 3, which Wireshark 4.0 reads at the wrong offset", proof: *objects}
  groups 31 and 33 as floating point: {status: done, how: "Wireshark decodes the same values", proof: *objects}
  groups 31 and 33 as integers, 4 variation 3, 50 variations 2 and 4, 51 variation 2, 52 variation 1, 121, 122: {status: todo, kind: missing-test, why: "the layouts follow opendnp3; Wireshark 4.0 does not support them. Of these, opendnp3 sent g50v4 and g52v1 and accepted g4v3"}
  groups 81, 83, 101 and 102, and unknown groups that state their size: {status: todo, kind: missing-test, why: "the master skips them and parses the objects that follow; the layouts follow Zeek's analyzer, and no peer sends them"}
  group 0, device attributes: {status: done, how: "opendnp3 reads the gateway's attributes", proof: &interop [tests/drivers/dnp3/test_dnp3_interop.py]}
  attribute lists, private attribute sets, writing attributes: {status: todo, kind: not-planned, why: "kept as raw octets; no peer supports them"}
  group 70, files: {status: done, how: "variations 3 to 6 match a capture of a device octet for octet; all variations are tested with opendnp3", proof: [tests/drivers/dnp3/wire/test_dnp3_files.py, tests/drivers/dnp3/test_dnp3_interop.py]}
  # Sources searched for the layout of data sets: Wireshark's dissector, opendnp3, the stacks of Step Function and
  # otfabric, Suricata's object table, Rockwell's MicroLogix 1400 and Micro800 manuals, and Zeek's analyzer
  # (dnp3-objects.pac). Only Zeek's analyzer gives the layout of groups 85 and 86. No capture contains a data set.
  groups 85 and 86, data set descriptors: {status: todo, kind: missing-test, why: "`gateway probe` shows their elements, using the layout from Zeek's analyzer; no capture contains them and no peer supports them"}
  groups 87 and 88, data set values: {status: todo, kind: not-planned, why: "shown as raw octets, because no public source describes their layout"}
  groups 112 and 113, virtual terminals: {status: todo, kind: not-planned, why: "read and written as raw octets; nothing uses them"}
  common time of occurrence, synchronised or not: {status: done, how: "calculated in the same way as in Wireshark and opendnp3", proof: *objects}
  values that do not fit their variation are flagged, and offline points are sent with flags: {status: done, proof: &outstation [tests/drivers/dnp3/wire/test_dnp3_outstation.py]}
  wrong lengths, counts and ranges, unknown objects, incomplete headers: {status: done, how: "the response has IIN2.1 or IIN2.2 set; time and memory use grow only with the number of octets", proof: [tests/drivers/dnp3/wire/test_dnp3_objects.py, tests/drivers/dnp3/wire/test_dnp3_fuzz.py]}

master session:
  start-up, integrity and class polls, ranges, unsolicited responses: {status: done, proof: &master [tests/drivers/dnp3/wire/test_dnp3_master.py, tests/drivers/dnp3/test_dnp3_interop.py]}
  select before operate, direct operate with and without acknowledgement, every kind of output: {status: done, proof: *master}
  freeze, restart, class assignment, both time synchronisation procedures: {status: done, proof: *master}
  freeze at time, deadbands: {status: todo, kind: missing-test, why: "the gateway's own outstation accepts both; opendnp3's outstation rejects both"}
  reading, writing, listing and deleting files, file authentication keys: {status: done, proof: [tests/drivers/dnp3/wire/test_dnp3_files.py, tests/drivers/dnp3/test_dnp3_interop.py]}
  writing files to a peer: {status: todo, kind: missing-test, why: "yadnp3's outstation does not accept files when used from Python. Its master writes files to the gateway, and the gateway can parse the responses of the captured device"}
  a response is confirmed only after the session's caller has stored it: {status: done, how: "the code that uses the session gets an early warning if storing takes too long", proof: *master}
  a flood of unsolicited responses, a restart during a poll, late or malformed responses: {status: done, proof: [tests/drivers/dnp3/wire/test_dnp3_master.py]}

master as a driver:
  a breaker with OPEN and CLOSE at two indexes; inputs that change without events are named: {status: done, proof: [tests/drivers/dnp3/test_dnp3_feeder.py]}
  the simulator has the outputs of `write.at` and `write.off_at`: {status: todo, kind: defect, why: "it rejects their controls as not supported"}
  start-up, integrity and class polls, unsolicited responses, assigned classes, time, restart, lost events: {status: done, how: "with opendnp3's outstation", proof: &driver [tests/drivers/dnp3/polling/test_dnp3_driver_interop.py, tests/drivers/dnp3/test_dnp3_driver.py]}
  py1815's outstation accepts all frames, segments and requests: {status: done, proof: *broken}
  values of every variation, and octets that are not valid values: {status: done, proof: [tests/drivers/dnp3/test_dnp3_intake.py]}
  restarts, pending events, repeated event loss, and timestamps that the outstation marks as unreliable: {status: done, how: "tested with a recording of an outstation that restarts behind a device server", proof: [tests/drivers/dnp3/test_dnp3_indications.py]}
  points outside class 0, missing points, points that follow an unknown object: {status: done, how: "such points are requested explicitly; an incomplete response does not prove that a point is missing", proof: [tests/drivers/dnp3/test_dnp3_missing.py]}
  unparsable responses are logged with their octets and confirmed, and all points are read again: {status: done, proof: &spoilt [tests/drivers/dnp3/polling/test_dnp3_bad_input.py]}
  connections that are closed when idle, become unresponsive, or close immediately: {status: done, proof: [tests/drivers/dnp3/test_dnp3_connections.py]}
  an outstation that connects to the gateway and disconnects: {status: todo, kind: not-planned, why: "its values are bad/comm-lost until it reconnects, because the gateway cannot tell whether it is still working"}
  one frozen total for each period: {status: done, how: "with the gateway's own outstation session", proof: [tests/drivers/dnp3/polling/test_dnp3_frozen_totals.py]}
  a frozen total keeps its time after a lost link: {status: done, proof: [tests/drivers/dnp3/polling/test_dnp3_frozen_totals.py::test_a_total_that_is_polled_again_after_a_lost_link_keeps_its_time]}
  a total that an event has reported keeps its time in polls, also without `freeze`: {status: done, proof: [tests/drivers/dnp3/polling/test_dnp3_frozen_totals.py::test_polls_keep_the_time_of_a_total_that_the_outstation_froze_and_reported]}
  frozen totals stay in order if buffered events span several responses: {status: done, how: "with a scripted outstation", proof: [tests/drivers/dnp3/polling/test_dnp3_frozen_totals.py::test_a_buffer_that_needs_several_polls_precedes_the_current_total]}
  a polled total that may repeat the last period is marked, also after a restart: {status: done, proof: [tests/drivers/dnp3/polling/test_dnp3_frozen_totals.py::test_a_polled_total_that_equals_the_last_one_is_marked_also_after_a_restart]}
  the response to an integrity poll outlasts a full disk and a lost connection: {status: done, proof: [tests/simulation/gateway/test_stories.py::test_a_poll_response_outlasts_a_full_disk_and_a_lost_connection]}
  the response to an integrity poll outlasts a stop on a full disk: {status: done, proof: [tests/simulation/gateway/test_stories.py::test_a_poll_response_that_waits_for_a_full_disk_is_not_lost_at_a_stop]}
  stations in local time, in both roles: {status: done, proof: [tests/drivers/dnp3/test_dnp3_zone.py]}
  several connections on one listen port: {status: todo, kind: not-planned, why: "only one is served; the status of the other outstations names the waiting connections"}
  ranges with separate poll periods, frozen counters, deadbands: {status: done, how: "with the gateway's own outstation; no peer accepts deadbands", proof: [tests/drivers/dnp3/test_dnp3_driver.py]}
  select before operate, direct operate, a reason for every status, read-back, selections by other masters: {status: done, proof: [tests/drivers/dnp3/polling/test_dnp3_commands.py, tests/drivers/dnp3/polling/test_dnp3_driver_interop.py]}
  every rejection names its cause and the setting that resolves it: {status: done, proof: [tests/drivers/dnp3/polling/test_dnp3_rejections.py]}
  events are confirmed once they are on disk; a slow journal pauses polls and unsolicited responses: {status: done, proof: *driver}
  every event reaches the journal, and only unconfirmed events are duplicated: {status: done, how: "200 seeds in virtual time, with links that lose data, delay it, disconnect or hang, and with gateway crashes; in 40 of the seeds the disk is sometimes full", proof: [tests/drivers/dnp3/test_dnp3_storms.py]}
  incorrect, late, incomplete or excess data: {status: done, proof: *spoilt}
  lossless conversion between flags and quality: {status: done, proof: [tests/drivers/dnp3/test_dnp3_flags.py]}
  TCP in both directions, mutual TLS, UDP, serial ports: {status: done, how: "real sockets and a pseudo-terminal, with the gateway's own outstation", proof: &wiring [tests/drivers/dnp3/polling/test_dnp3_wiring.py]}
  the same transports with a peer: {status: done, how: "with opendnp3's outstation", proof: [tests/drivers/dnp3/polling/test_dnp3_driver_interop.py]}
  Secure Authentication with keys from a file: {status: done, how: "with the gateway's own outstation", proof: [tests/drivers/dnp3/secure/test_dnp3_security.py]}
  output command events (groups 13 and 43): {status: done, how: "reported as dedicated tags, separate from the state of the output", proof: [tests/drivers/dnp3/test_dnp3_driver.py]}
  finding tags in the console: {status: done, how: "against opendnp3; events stay in the outstation", proof: [tests/drivers/dnp3/test_dnp3_browse.py]}
  "`gateway probe dnp3`, files": {status: done, proof: [tests/drivers/dnp3/test_dnp3_probe.py]}
  device attributes in the status: {status: done, how: "with the gateway's own outstation; opendnp3's outstation rejects the request", proof: [tests/drivers/dnp3/test_dnp3_driver.py]}

outstation session:
  static data, three event classes, multi-fragment responses: {status: done, proof: &ours [tests/drivers/dnp3/wire/test_dnp3_outstation.py, tests/drivers/dnp3/test_dnp3_interop.py]}
  only confirmed events are removed from the buffer; an overflow is reported to the master and the session's caller: {status: done, proof: *ours}
  unsolicited responses with hold time and count, retried unchanged: {status: done, proof: *ours}
  OPERATE must match its SELECT; a repeated request gets a response but is not executed again; results can be deferred: {status: done, proof: *ours}
  two masters with the same address: {status: done, how: "a request from one master cancels a selection by the other", proof: *outstation}
  restart, need-time, overflow, broadcast and the other indications: {status: done, proof: *ours}
  INITIALIZE_DATA, starting and stopping applications, SAVE_CONFIGURATION: {status: exempt, why: "rejected with IIN2.0, because the gateway has nothing that they could act on"}

outstation as a server:
  an event costs no more CPU time than in 0.6.0: {status: todo, kind: defect, why: "`script/bench` finds the outstation 1.1 times as fast as opendnp3, and 0.6.0 1.3 times. A profile shows no single cause"}
  status events go before measurements, in any class: {status: done, proof: [tests/pipeline/delivery/served/test_status_first.py]}
  a test master does not take the events of a master that is away: {status: done, how: "until it has been connected for longer", proof: [tests/pipeline/delivery/served/test_client_addresses.py]}
  an edit keeps the connections: {status: done, proof: [tests/pipeline/delivery/served/test_kept_sessions.py]}
  a freeze returns a current total, and a device's overflow is indicated: {status: done, proof: [tests/drivers/dnp3/test_dnp3_feeder.py]}
  class, variations, deadband and event mode for every kind of point: {status: done, how: "Wireshark decodes everything that the gateway sends, and the checksums are correct", proof: &served [tests/drivers/dnp3/serving/test_dnp3_served.py, &functions tests/drivers/dnp3/serving/test_dnp3_served_functions.py, tests/drivers/dnp3/serving/test_dnp3_served_wireshark.py]}
  start-up, integrity, all classes, unsolicited responses, attributes: {status: done, how: "with opendnp3 as the master", proof: &system [tests/system/protocols/test_dnp3_outstation.py]}
  events come from the journal, survive SIGKILL, and reach each of several masters once: {status: done, how: "two opendnp3 masters; 10,000 events as fast as possible", proof: *system}
  master connections that are interrupted, unresponsive, delayed or replaced: {status: done, how: "many seeds in virtual time", proof: [tests/drivers/dnp3/wire/test_dnp3_served_storms.py]}
  after a restart, a master ends with the state of the gateway: {status: done, how: "a law of the simulator, which has no server in a pair", proof: [tests/simulation/gateway/test_stories.py::test_a_saved_story_obeys_the_laws, tests/pipeline/flow/test_server_feed.py]}
  a class that no master reads does not delay the others; events dropped on disk are reported: {status: done, proof: *served}
  select before operate and direct operate, a status for every rejection, selections confirmed after the device confirms: {status: done, proof: [tests/system/protocols/test_bridges_dnp3.py, tests/system/protocols/test_dnp3_outstation.py]}
  late or wrong selections, repeated operations, missing confirmations: {status: done, proof: *served}
  two masters with the same address, half-open connections, connections without requests, floods, unknown addresses: {status: done, proof: *served}
  arbitrary requests: {status: done, how: "each request gets a response, is rejected or is counted", proof: [tests/drivers/dnp3/serving/test_dnp3_assemble_server.py]}
  deliberately invalid frames, segments and confirmations from a py1815 master: {status: done, proof: *broken}
  bad points keep their last values: {status: done, proof: [tests/system/protocols/test_dnp3_outstation.py]}
  changes of a cyclic value while its station flags it as invalid: {status: done, how: "the path to the server is shared with IEC 104, and tested there", proof: [tests/drivers/iec104/serving/test_iec104_last_values.py::test_changes_of_a_flagged_cyclic_value_pass_only_to_the_centre, tests/drivers/dnp3/polling/test_dnp3_frozen_totals.py::test_a_polled_value_that_is_not_online_is_passed_on_when_it_changes]}
  time from the master: {status: done, how: "the outstation requests the time, uses it for events, or rejects it; the gateway's clock is never set", proof: [*functions]}
  restart, frozen counters, files, reloading the configuration: {status: done, proof: [*functions]}
  TCP in both directions, TLS, UDP, serial ports: {status: done, how: "with opendnp3", proof: *system}
  masters that must authenticate: {status: done, how: "with the gateway's own master", proof: *served}
  writing deadbands: {status: done, how: "requires `deadbands: accept`, and lasts until a restart; tested with opendnp3", proof: [*functions, tests/system/protocols/test_dnp3_outstation.py]}
  ASSIGN_CLASS: {status: done, how: "requires `classes: accept`, applies to each master separately, and lasts until a restart; tested with opendnp3", proof: [*functions, tests/system/protocols/test_dnp3_outstation.py]}
  reassigned events are independent of their previous class: {status: todo, kind: defect, why: "on disk, events are grouped by their configured class. If a master does not read that class, reassigned events that are queued behind its events have to wait"}
  FREEZE_CLEAR: {status: done, how: "requires `clear: accept` on the counter, and persists across restarts and device resets; in the test, opendnp3 clears a counter before a SIGKILL", proof: [tests/drivers/dnp3/test_dnp3_clearing.py, tests/pipeline/flow/test_resettable_counters.py, tests/system/protocols/test_dnp3_outstation.py]}
  meaning of DISCONTINUITY: {status: todo, kind: missing-test, why: "the name follows opendnp3; no source confirms that the flag is meant for a counter that restarts"}
  freeze at time: {status: done, how: "times and intervals follow the CODESYS documentation for its master; tested with the gateway's own master, because no peer sends the request", proof: [*functions]}
  writing files: {status: exempt, why: "rejected, because the files are part of the configuration"}
  frozen counter events, including across a restart: {status: done, how: "requires `frozen_class`; opendnp3 freezes the counters and receives the events", proof: &notes [tests/drivers/dnp3/test_dnp3_notes.py, *functions, tests/system/protocols/test_dnp3_outstation.py]}
  command events from any source (groups 13 and 43): {status: done, how: "requires `command_class`; opendnp3 receives each event with its status", proof: *notes}
  command events for a tag from which a point with `expr` is calculated: {status: todo, kind: defect, why: "only a point that exposes the tag directly reports them"}
  security statistics events (group 122): {status: todo, kind: not-planned, why: "the statistics are counted, but not reported"}
  the list of device attributes (g0v255): {status: todo, kind: missing-test, why: "the name of its type follows opendnp3; no peer requests it"}
  unreliable timestamps of analog events:
    status: exempt
    risk: wrong
    when: "The server sends analog events without a flag if their timestamp comes from an unreliable clock. Only state events can carry that flag."
    remedy: "Keep the clocks of the devices and of the gateway synchronised."
    why: "an absolute time has no such flag; binary events use g51v2"
  several outstations on one link: {status: done, how: "tested with two opendnp3 masters on separate connections, and with the gateway's own master on one connection for both outstations", proof: [tests/drivers/dnp3/wire/test_dnp3_several.py, tests/system/protocols/test_dnp3_outstation.py]}
  a power cut that can hide the reset of a counter with `clear` is flagged: {status: done, proof: [tests/drivers/dnp3/test_dnp3_clearing.py::test_a_power_cut_is_flagged_if_it_can_hide_a_reset]}
  every reset of such a counter is detected:
    status: exempt
    risk: wrong
    when: "If a device resets a counter without a flag, and passes the last reading before it is read again, a served counter with `clear` is too low and has no flag. After a power cut of the gateway, it has the flag unless the reading is over four times what it counts between freezes."
    remedy: "Use a counter that the device never resets."
    why: "the readings are the same as those of a counter that has only risen"

master and outstation together:
  every event arrives and no control is executed twice, over links with loss, delay and disconnects: {status: done, how: "200 seeds in virtual time; only events without a CONFIRM are resent", proof: [tests/drivers/dnp3/test_dnp3_line.py]}
  confirmed link frames over a transport that repeats frames out of order:
    status: exempt
    risk: write
    when: "Over UDP, a network that repeats an old packet can make an outstation execute a DIRECT OPERATE again."
    remedy: "Use TCP or a serial line for controls."

security:
  renewed update keys in a redundant pair: {status: todo, kind: defect, why: "they are not passed to the partner, so each gateway needs its own user number"}
  session keys, challenges and replies, as master and as outstation: {status: done, how: "matches a recording of yadnp3's master octet for octet, with each MAC and both key wraps", proof: &security [tests/drivers/dnp3/secure/test_dnp3_authentication.py]}
  replayed or late messages, and messages of another user or key, are not authenticated: {status: done, proof: *security}
  an attacker without a key cannot have a control executed or repeated: {status: done, how: "200 seeds with corrupted, replayed and forged fragments, while all the features below are in use; afterwards both stations agree on keys again. A forged rejection can abort a request, because errors are not authenticated", proof: [tests/drivers/dnp3/secure/test_dnp3_secure_fuzz.py]}
  aggressive mode, as master and as outstation: {status: done, how: "off by default; the MAC matches an example in go-dnp3's tests; no control is executed twice over links that lose data, disconnect or delay. If an outstation rejects aggressive mode, one direct command fails", proof: [tests/drivers/dnp3/secure/test_dnp3_aggressive.py, tests/drivers/dnp3/test_dnp3_line.py, tests/drivers/dnp3/serving/test_dnp3_served_security.py]}
  a master challenges the outstation, which then authenticates its response: {status: done, how: "solicited and unsolicited responses, as in go-dnp3 and DNP3-EXTRA", proof: [tests/drivers/dnp3/secure/test_dnp3_response_authentication.py, tests/drivers/dnp3/test_dnp3_line.py, tests/drivers/dnp3/secure/test_dnp3_security.py]}
  remote update key change, method 4 (AES-256, SHA-256): {status: done, how: "tested with examples from DNP3-EXTRA's tests. Both stations store a key before they confirm it, so they still share a key if any message is lost or late", proof: [tests/drivers/dnp3/secure/test_dnp3_update_keys.py, tests/drivers/dnp3/secure/test_dnp3_renewing.py, tests/drivers/dnp3/test_dnp3_line.py]}
  aggressive mode, challenges by a master and update key change with a peer: {status: todo, kind: missing-test, why: "no peer that runs here supports them: yadnp3 offers no Secure Authentication in Python, and its master neither uses aggressive mode nor sends challenges. Wireshark 4.0 decodes the functions and headers, but not the contents of the objects (tests/drivers/dnp3/secure/test_dnp3_secure_wireshark.py)"}
  challenges by a master for a user other than number 1: {status: todo, kind: missing-test, why: "a challenge names the user whose session keys are in use; the sources show only user 1"}
  adding and deleting users, roles, public keys, other methods, checking a key without changing it: {status: todo, kind: not-planned, why: "rejected: the file defines the users, and every user has all permissions"}
  an authority separate from the master: {status: todo, kind: not-planned, why: "the master itself holds the authority's key"}
  statistics as group 121: {status: done, how: "read by the gateway's own master; not part of class 0", proof: [tests/drivers/dnp3/wire/test_dnp3_statistics.py]}
  a third-party outstation with Secure Authentication: {status: todo, kind: missing-test, why: "none is available for testing"}
  TLS, address allowlists: {status: done, proof: *wiring}

conversion:
  double points, pulses, signed counters, outputs that are only commands: {status: done, proof: [tests/drivers/dnp3/serving/test_dnp3_operations.py]}
  a tag whose pulse the gateway times performs the pulse of CLOSE, or rejects it: {status: done, proof: [tests/drivers/dnp3/serving/test_dnp3_operations.py, tests/conversions/test_every_pair.py]}
  pulse trains and PULSE_OFF from a master: {status: todo, kind: not-planned, why: "rejected with NOT_SUPPORTED"}
  a signed counter with `clear` that passes 2^31: {status: done, proof: [tests/pipeline/flow/test_resettable_counters.py::test_a_signed_counter_continues_past_its_largest_value]}

changes:
  served addresses and waiting events keep their meaning: {status: done, proof: [tests/pipeline/delivery/served/test_served_addresses.py, tests/pipeline/delivery/served/test_waiting_events.py]}

diagnosis:
  "`gateway explain` for values and commands": {status: done, proof: [tests/drivers/dnp3/test_dnp3_explain.py]}
  human-readable frames, fragments and objects: {status: done, proof: [tests/drivers/dnp3/wire/test_dnp3_objects.py, tests/drivers/dnp3/wire/test_dnp3_channel.py]}
  points that an outstation reports but no tag uses are logged: {status: done, proof: [tests/drivers/dnp3/test_dnp3_driver.py]}
  link frames in a file, checked by `gateway validate`: {status: done, proof: [tests/drivers/test_frame_validation.py]}
  outstations simulated from a configuration: {status: done, proof: [tests/system/protocols/test_simulated_dnp3.py]}

# Exemptions from the conformance suite. tests/conformance/test_laws.py checks all other laws.
conformance:
  switching: {status: done, proof: [tests/conformance/test_laws.py]}
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  silent-part: {status: exempt, why: "an outstation responds to a poll as a whole and sends no periodic messages; a point without events is unchanged"}
  reduced-grant: {status: exempt, why: "no rate or queue is negotiated; if the outstation rejects unsolicited reporting for a class, the gateway polls that class"}
