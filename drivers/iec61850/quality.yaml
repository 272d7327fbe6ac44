# Features of the IEC 61850 driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
#
# The standards are not freely available and were not read. Sources: Wireshark's dissectors, the behaviour of the three
# peers, and public reports about real relays.
protocol: IEC 61850-8-1 (MMS), as a client
stack: {status: done, how: "in-house sans-IO stack in wire/"}

peers:
  libiec61850: {status: done, proof: &peers [tests/drivers/iec61850/test_iec61850_peers.py]}
  open61850: {status: done, proof: *peers}
  OpenIEC61850: {status: done, proof: [tests/drivers/iec61850/test_iec61850_openiec61850.py]}
  Wireshark: {status: done, proof: *peers}
  real relays: {status: exempt, why: "none was available"}

conformance:
  standby: &law {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: *law
  late-write: *law
  requested-outputs: *law
  switching: *law
  silent-part: &part {status: exempt, why: "a relay reports only changes, and a request without a response closes the connection"}
  event-order: &order {status: exempt, why: "the last report is the current value, whatever its time; older entries come only from the buffer, as history"}
  reduced-grant: &grant {status: exempt, why: "only the message size is negotiated, and requests adapt to it"}

conformance without reports:
  standby: *law
  inhibited-write: *law
  late-write: *law
  requested-outputs: *law
  silent-part: *part
  event-order: *order
  reduced-grant: *grant

reading:
  polling, with types, quality and time: {status: done, proof: &reading [tests/drivers/iec61850/test_iec61850_reading.py]}
  one unreadable member affects only its tag: {status: done, proof: *reading}
  bounds on message size and nesting: {status: done, proof: *reading}
  Find tags, Test, probe and frames: {status: done, proof: *reading}
  TLS and passwords: {status: done, proof: *reading}
  BER with indefinite lengths: {status: todo, kind: not-planned, why: "such a message closes the connection with an error"}
  GOOSE, sampled values, files, setting groups and the server role: {status: exempt, why: "the driver is an MMS client for values and controls"}

reports:
  buffered and unbuffered blocks, segments, and data sets of objects or attributes: {status: done, proof: &reports [tests/drivers/iec61850/test_iec61850_reports.py]}
  resuming without a lost or repeated event, and reported losses: {status: done, proof: *reports}
  only changes and updates are events, in the order of their times: {status: done, proof: [tests/drivers/iec61850/test_iec61850_events.py]}
  unchanged attributes when the previous report is unknown: {status: todo, kind: not-planned, why: "in the buffer at the very first start, after lost events and without an interrogation, the first report of a data object gives an event for each of its tags, as any may have changed; so does that of a measurement after a restart"}
  missing triggers and optional fields, and new revisions, are made up for and named: {status: done, proof: [tests/drivers/iec61850/test_iec61850_block_gaps.py]}
  resuming a buffer that has neither entryID nor timeStamp: {status: todo, kind: not-planned, why: "nothing identifies an entry, so the relay decides where to continue, and the status warns of lost or repeated events"}
  a group signal reports replayed trips: {status: done, proof: [tests/conformance/test_replayed_events.py, tests/pipeline/flow/calculated/test_replay_model.py]}
  late results of calculated tags outlast a kill:
    status: done
    proof:
      - tests/pipeline/flow/calculated/test_replay.py::test_kills_during_a_replay_change_no_late_result
      - tests/simulation/gateway/test_delivered_totals.py::test_the_replayed_trips_of_a_group_are_published_despite_a_kill
  a counter of edges is right or marked after an outage or a restart: {status: done, proof: [tests/pipeline/flow/calculated/test_edge_counters.py, tests/runtime/test_saved_counts.py]}
  a counter of edges outlasts a kill, and counts a repeated event once:
    status: done
    proof:
      - tests/simulation/gateway/test_delivered_totals.py
      - tests/pipeline/flow/calculated/test_edge_counters.py::test_the_events_that_a_station_repeats_count_once
  a counter is marked if it misses trips that no replay supplies:
    status: done
    proof:
      - tests/pipeline/flow/calculated/test_edge_counters.py::test_trips_while_a_polled_input_of_the_group_is_bad_mark_the_count
      - tests/pipeline/flow/calculated/test_edge_counters.py::test_pulses_of_a_polled_input_while_a_relay_is_down_mark_the_count
      - tests/pipeline/flow/calculated/test_edge_counters.py::test_trips_of_a_group_while_a_relay_is_down_are_replayed_or_mark_the_count
      - tests/pipeline/flow/calculated/test_edge_counters.py::test_trips_of_a_comparison_while_a_relay_is_down_mark_the_count
  a counter that has missed trips stays marked: {status: exempt, why: "it marks the step that lacks them. Windows and bridges ignore uncertain values, so a mark without an end would stop them and their alarms"}
  another client's block is never taken: {status: done, proof: *reports}
  a block that stays enabled after a disconnect: {status: todo, kind: not-planned, why: "OpenIEC61850's server leaves `RptEna` set, so the block looks like another client's; its tags are polled until that server restarts"}
  values in order if the relay releases the block within `timeout`: {status: done, proof: [tests/drivers/iec61850/test_iec61850_reports.py::test_values_stay_in_order_while_the_relay_holds_the_block]}
  values in order if the relay holds the block for longer:
    status: todo
    kind: defect
    risk: wrong
    when: "If a relay holds a buffered block for a dead connection or for the partner for longer than `timeout` after the reconnect, its tags are polled. The buffered events then arrive after these newer values, as history with their own times."
    remedy: "Sort events by their times, and set a short TCP keep-alive in the relay."
  reports on a link that both gateways of a pair read: {status: todo, kind: not-planned, why: "it needs an instance for each gateway, so `check` rejects `shared: true` with `reports`"}
  reconnecting at once to a restarted relay: {status: todo, kind: not-planned, why: "if it reuses entry identifiers, the second connection waits for the `reconnect` delay, and its tags stay bad meanwhile"}
  data set members that are array elements or whole logical nodes: {status: todo, kind: not-planned, why: "their tags are polled"}

controls:
  four control models, causes of rejections, and terminations: {status: done, proof: [tests/drivers/iec61850/test_iec61850_controls.py]}
  a moving switch blocks only itself: {status: done, proof: [tests/system/test_slow_switches.py, tests/drivers/iec61850/test_iec61850_controls.py]}
  set-points that have both an integer and a float: {status: todo, kind: not-planned, why: "the command is rejected, because the integer's scale is not read"}

SCL import:
  devices, tags, report instances and controls: {status: done, proof: &scl [tests/drivers/iec61850/scl/test_scl_import.py]}
  malformed and oversized files: {status: done, proof: *scl}
  exports of vendors' tools: {status: done, proof: [tests/drivers/iec61850/scl/test_scl_corpus.py]}

behind the IEC 104 and DNP3 servers:
  a response at the acceptance, and a termination or an alarm at the end: {status: done, proof: [tests/system/test_slow_switches.py]}
  an alarm for a switch that was moving when the gateway stopped: {status: todo, kind: not-planned, why: "the command's end is unknown; the control centre sees the position after the start"}
  a substation of real processes, judged by the devices' logs: {status: done, proof: [tests/system/substation/test_commissioning.py]}
  events and commands across a cut line, a kill and a takeover: {status: done, proof: [tests/features/redundancy/test_pair_substation.py]}
  the unsent events of a failed gateway are reported when it returns, and follow with their times: {status: done, proof: [tests/features/redundancy/test_pair_substation.py::test_the_unsent_events_of_a_failed_gateway_are_reported_and_follow_with_their_times]}
  unsent events in order after a takeover:
    status: todo
    kind: defect
    risk: wrong
    proof: [tests/features/redundancy/test_pair_substation.py::test_takeover_delivers_the_events_that_the_failed_gateway_had_not_sent]
    when: "If the active gateway of a pair fails, the events of relays and IEC 101 stations that a control centre had not yet fetched stay on its disk. Its health reports them when it returns. They arrive after newer events, with their own times, once it is active again."
    remedy: "Run `gateway redundancy switch` once the gateway is back, and let the control centre sort its log by the events' times."
