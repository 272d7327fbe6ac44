# Features of the InfluxDB uplink, and the tests that prove them.
# done: proven by the listed tests; todo: missing; exempt: deliberately omitted, for the reason given.
# The documentation claims only features that are `done`.
protocol: InfluxDB line protocol over /write and /api/v2/write
stack: {status: done, how: "the HTTP uplink's connection and the payload format influx; batching and retries in gateway/uplink/batching"}

peers:
  InfluxDB 1.6: {status: done, proof: [tests/uplink/influx/test_influx_servers.py]}
  VictoriaMetrics 1.79: {status: done, proof: [tests/uplink/influx/test_influx_servers.py]}
  real servers of InfluxDB 2 and 3: {status: todo, why: "none is packaged; checked against their documentation and a mock"}

uplink:
  the laws of the uplink conformance suite: {status: done, proof: [tests/uplink/influx/test_influx_laws.py::test_law, tests/uplink/influx/test_influx_laws.py::test_law_at_victoria_metrics]}
  escaping and exact 64-bit integers: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_names_and_values_arrive_unchanged]}
  a bad value is absent, with its quality: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_a_bad_value_is_absent_with_its_quality]}
  consecutive values of a tag with one timestamp: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_values_of_one_tag_with_the_same_time_are_all_kept]}
  a type conflict sets aside only its field, also with status 500: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_only_the_field_with_a_type_conflict_is_set_aside, tests/uplink/influx/test_influx_versions.py::test_a_refused_field_is_isolated]}
  a type conflict affects only its shard: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_a_conflict_in_one_shard_does_not_affect_another]}
  a value is never stored without its quality: {status: done, proof: [tests/uplink/influx/test_partial_writes.py::test_a_value_is_never_stored_without_its_quality, tests/uplink/influx/test_influx_servers.py::test_a_value_is_set_aside_with_its_refused_quality]}
  values beyond the retention are set aside: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_values_beyond_the_retention_are_set_aside, tests/uplink/influx/test_influx_servers.py::test_what_victoria_metrics_would_drop_is_set_aside]}
  values wait for a missing database, retention policy or login: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_values_wait_for_a_wrong_setup]}
  texts and qualities at VictoriaMetrics: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_victoria_metrics_gets_texts_and_qualities_as_labels_and_never_as_zero]}
  alarms: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_alarms_of_any_type_share_a_measurement, tests/uplink/influx/test_influx_laws.py::test_alarms_arrive_and_no_value_is_lost_when_the_server_is_killed]}
  check, explain and plan: {status: done, proof: [tests/uplink/http/test_http_config.py]}
  the console's Test: {status: done, proof: [tests/uplink/influx/test_influx_servers.py::test_the_connection_test_stores_nothing]}
  partial writes of InfluxDB 2 and 3, against models: {status: done, proof: [tests/uplink/influx/test_partial_writes.py::test_each_field_is_stored_or_set_aside, tests/uplink/influx/test_partial_writes.py::test_an_expired_backlog_costs_one_more_request]}
  equal timestamps across a restart, or with another time between them: {status: todo, why: "only the last time of each tag is kept, in memory; the later value replaces the earlier. MQTT messages of one burst can share the gateway's time too"}
  shards that do not last whole hours: {status: todo, why: "a conflict applies to a whole hour, so acceptable values in it are set aside and arrive with the retries"}
  lines that VictoriaMetrics drops for its series limits or relabeling: {status: todo, why: "it confirms them, and reports them only in its own metrics"}
  unsigned integers from 2^63: {status: exempt, why: "InfluxDB 1 has no such type; they are bad/overflow"}
  line breaks in texts: {status: exempt, why: "line protocol has none; each is stored as a backslash and an n"}
  commands: {status: exempt, why: "the uplink only writes"}
