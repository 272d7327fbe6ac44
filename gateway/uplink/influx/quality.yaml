# Features of the InfluxDB uplink, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: InfluxDB line protocol over /write and /api/v2/write
stack: {status: done, how: "the HTTP uplink's connection and the payload format influx; batching and retries in gateway/uplink/batching"}

peers:
  InfluxDB 1.6: {status: done, proof: [tests/uplink/influx/test_influx_servers.py]}
  VictoriaMetrics 1.79: {status: done, proof: [tests/uplink/influx/test_influx_servers.py]}
  real servers of InfluxDB 2 and 3: {status: todo, kind: missing-test, why: "none is packaged; checked against their documentation and a mock"}

uplink:
  the laws of the uplink conformance suite: {status: done, proof: [tests/uplink/influx/test_influx_laws.py::test_law, tests/uplink/influx/test_influx_laws.py::test_law_at_victoria_metrics]}
  escaping and exact 64-bit integers: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_names_and_values_arrive_unchanged]}
  a bad value is absent, with its quality: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_a_bad_value_is_absent_with_its_quality]}
  consecutive values of a tag with one timestamp: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_values_of_one_tag_with_the_same_time_are_all_kept]}
  a value of another type goes to a field that is named for it, also with status 500: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_a_value_of_another_type_goes_to_a_field_that_is_named_for_it, tests/uplink/influx/test_influx_versions.py::test_a_refused_field_is_isolated]}
  a type conflict affects only its shard: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_a_conflict_in_one_shard_does_not_affect_another]}
  a value is never stored without its quality: {status: done, proof: [tests/uplink/influx/test_partial_writes.py::test_a_value_is_never_stored_without_its_quality, tests/uplink/influx/test_influx_servers.py::test_a_value_is_set_aside_with_its_refused_quality]}
  heartbeats and old current values get the gateway's time: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_only_current_states_get_the_time_of_the_gateway]}
  a heartbeat does not hide a change with an earlier device time: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_a_heartbeat_does_not_hide_a_change_from_a_late_device_clock]}
  no heartbeat from before a crash stays the latest point after a change: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_no_heartbeat_of_an_earlier_run_hides_the_current_state]}
  other points with the gateway's time after a change:
    status: exempt
    risk: wrong
    when: "If a device's clock is behind, a change is stored before heartbeats that still have the previous value. These are marked with `ts=\"gateway\"`, and the newest point is corrected. In InfluxDB, so are the last 32 heartbeats with the same quality, unless they precede a crash."
    remedy: "Synchronise the device's clock, or set `timestamps: gateway`."
    why: "a heartbeat is written before the change is known, a point cannot be deleted, and VictoriaMetrics replaces none"
    proof: [tests/uplink/influx/test_influx_servers.py::test_a_late_change_corrects_the_heartbeats_after_it_also_after_a_restart]
  values beyond the retention are set aside: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_values_beyond_the_retention_are_set_aside, tests/uplink/influx/test_influx_servers.py::test_what_victoria_metrics_would_drop_is_set_aside]}
  values wait for a missing database, retention policy or login: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_values_wait_for_a_wrong_setup]}
  texts and qualities at VictoriaMetrics: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_victoria_metrics_gets_texts_and_qualities_as_labels_and_never_as_zero]}
  alarms: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_alarms_of_any_type_share_a_measurement, tests/uplink/influx/test_influx_laws.py::test_alarms_arrive_and_no_value_is_lost_when_the_server_is_killed]}
  check, explain and plan: {status: done, proof: [tests/uplink/http/test_http_config.py]}
  the console's Test: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_the_connection_test_stores_nothing]}
  partial writes of InfluxDB 2 and 3, against models: {status: done, proof: [tests/uplink/influx/test_partial_writes.py::test_each_field_is_stored_under_its_name_or_with_its_type, tests/uplink/influx/test_partial_writes.py::test_an_expired_backlog_costs_one_more_request]}
  equal timestamps across a restart, or with another time between them: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_equal_times_are_kept_across_a_restart_and_with_another_time_between, tests/uplink/influx/test_distinct_times.py]}
  50,000 values a second at a server that confirms once a second: {status: done, proof: [tests/simulation/gateway/test_slow_confirmations.py]}
  check warns of the limits of InfluxDB 3: {status: done, proof: [tests/uplink/http/test_http_config.py::test_check_warns_of_the_limits_of_influxdb_3]}
  equal timestamps with many others between them: {status: done, proof: [tests/uplink/influx/test_distinct_times.py::test_an_event_replaces_none_whose_time_is_forgotten]}
  equal timestamps across a crash: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_events_with_one_timestamp_are_all_stored_across_crashes]}
  a burst of messages across a crash: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_a_crash_within_a_burst_of_messages_replaces_none_of_them]}
  late events across a crash: {status: done, proof: [tests/uplink/influx/test_distinct_times.py::test_a_crash_replaces_no_event_and_repeats_none_without_a_mark]}
  equal timestamps across a takeover, a restart or change after a crash, and a crash with a device clock that is ahead: {status: done, proof: [tests/uplink/influx/test_other_writers.py]}
  equal timestamps across several changes of a pair's writer:
    status: todo
    kind: defect
    risk: lost
    when: "In a redundant pair, an event can replace the partner's event of the same tag and timestamp if the role moves twice during an outage of InfluxDB, if the standby fills in for a second time, or if the device's clock is ahead and its first event after a takeover is late."
    remedy: "Have the device send distinct timestamps, or store such events in PostgreSQL."
    why: "the gateways do not share their last times, and an offset for every event would change all timestamps"
  a state that is reported again after equal timestamps:
    status: todo
    kind: defect
    risk: lost
    when: "If the last two events of a tag before a crash or a takeover have one timestamp, and the device then reports its state again, that replaces the first of them in InfluxDB."
    remedy: "Have the device send distinct timestamps, or store such events in PostgreSQL."
    why: "moving the state would store every other state twice"
  shards that do not last whole hours: {status: todo, kind: defect, why: "a conflict applies to a whole hour, so acceptable values in it also go to the field for their type"}
  lines that VictoriaMetrics drops for its series limits or relabeling:
    status: exempt
    risk: lost
    when: "VictoriaMetrics confirms lines that it drops because of its series limits or relabelling."
    remedy: "Monitor its own metrics of dropped rows, and exclude texts such as serial numbers with `match`."
    why: "its response does not report them"
  unsigned integers from 2^63:
    status: exempt
    risk: lost
    when: "An unsigned integer of 2^63 or more is stored as `bad/overflow`, because InfluxDB 1 has no such type."
    remedy: "Convert it to a float with `scale` if rounding is acceptable, or use another uplink."
  line breaks in texts:
    status: exempt
    risk: wrong
    when: "A line break in a text is stored as the two characters `\\n`, because line protocol has none."
    remedy: "Convert them back when you read the text."
  commands: {status: exempt, why: "the uplink only writes"}
  VictoriaMetrics confirms only what is on its disk:
    status: exempt
    risk: lost
    when: "VictoriaMetrics confirms values before they are on its disk, so its crash can lose the last seconds."
    remedy: "There is no remedy in the uplink. Keep a [history](../operate/history.md) as a second copy."
  VictoriaMetrics stores a resent line once:
    status: exempt
    risk: wrong
    when: "VictoriaMetrics stores a line twice if it is sent again after a lost response."
    remedy: "Run it with `-dedup.minScrapeInterval=1ms`."
