# Features of the PostgreSQL uplink, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: PostgreSQL 12 and later
stack: {status: done, how: "asyncpg behind database.py; batching and retries in gateway/uplink/batching"}

peers:
  PostgreSQL 15: {status: done, proof: [tests/uplink/postgres/test_postgres_gateway.py]}
  PgBouncer 1.18: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_everything_works_through_pgbouncer]}
  a real TimescaleDB: {status: todo, kind: missing-test, why: "it is not packaged for the test machines, so its tests use a stand-in; 2.19.3 was measured without compression"}

uplink:
  one row for an alarm that stays active across a restart: {status: done, proof: [tests/uplink/postgres/test_postgres_gateway.py::test_a_restart_adds_no_row_for_an_alarm_that_stays_active]}
  a new sequence for alarms after a disk image is restored at once: {status: done, proof: [tests/features/alarms/test_receivers.py::test_an_active_alarm_from_a_disk_image_replaces_its_later_end]}
  the same for a copy of the state that is put back without a reboot:
    status: exempt
    risk: wrong
    when: "If you put a copy of the state directory back without a reboot, within 15 minutes of the stop at which it was made, and an alarm changed in between, a receiver that compares `sequence` keeps the later state until the alarm changes again."
    remedy: "Use `gateway restore` instead, reboot, or wait for 15 minutes."
    why: "the files, the boot and the clock are those of an ordinary restart"
  a Sparkplug value that is resent as historical is one row:
    status: exempt
    risk: wrong
    when: "If a Sparkplug node sends a value again as historical in a data message, an SQL database gets a second row with the same time and value."
    remedy: "Select distinct times and values."
  one row for an unchanged alarm after a crash, a restore, a long stop or a takeover: {status: exempt, why: "a receiver may have a later message than the gateway has saved, which only a new sequence replaces"}
  the laws of the uplink conformance suite: {status: done, proof: [tests/uplink/postgres/test_postgres_gateway.py::test_law]}
  each value once across crashes of the gateway and the server, also with synchronous_commit off: {status: done, proof: [tests/uplink/postgres/test_postgres_gateway.py::test_each_value_arrives_once_across_crashes_of_both_sides]}
  repeated tags in one record: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_repeated_points_are_kept_and_repeated_records_are_not]}
  repeated records in any order, also from both gateways of a pair: {status: done, proof: [tests/uplink/postgres/test_postgres_duplicates.py]}
  a time that is corrected later makes no duplicate: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_a_record_whose_time_is_corrected_later_is_stored_once]}
  only a first batch searches the whole history for a corrected time: {status: done, proof: [tests/uplink/postgres/test_postgres_duplicates.py::test_only_a_first_batch_searches_all_history_for_other_times]}
  the search for duplicates leaves out old partitions: {status: done, proof: [tests/uplink/postgres/test_postgres_partitions.py]}
  64-bit integers, NUL, quotes and SQL in texts: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_each_type_is_stored_exactly, tests/uplink/postgres/test_postgres_sink.py::test_names_stay_text]}
  a bad value is NULL with its quality: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_a_bad_value_is_null_and_each_quality_reads_as_elsewhere]}
  one row per scan in the user's table, exactly once: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_a_wide_row_is_stored_once_in_a_table_without_a_key, tests/uplink/postgres/test_postgres_gateway.py::test_law_for_wide_rows_behind_pgbouncer]}
  rows with a tag and column that were renamed or removed are set aside: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_rows_with_a_removed_tag_and_column_are_set_aside, tests/uplink/postgres/test_postgres_gateway.py::test_removing_a_tag_without_a_column_unblocks_the_uplink]}
  a rule whose rows would be incomplete is rejected: {status: done, proof: [tests/uplink/postgres/test_postgres_config.py::test_the_tags_of_a_wide_rule_must_arrive_together]}
  latest does not depend on any clock: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_latest_follows_the_gateway_and_not_the_timestamps]}
  latest after the state is rolled back or wiped, also with a new type or unit: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_latest_follows_the_current_run_after_the_state_is_replaced]}
  alarms: {status: done, proof: [tests/uplink/postgres/test_postgres_gateway.py::test_alarms_reach_their_table]}
  several gateways in one schema: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_several_gateways_start_at_once_and_share_the_tables]}
  a missing table, column, database or privilege, or a read-only server, makes values wait: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py]}
  PgBouncer in transaction mode: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_everything_works_through_pgbouncer]}
  TLS and client certificates: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_tls_verifies_the_server_and_presents_the_certificate]}
  the console's Test writes nothing: {status: done, proof: [tests/uplink/postgres/test_postgres_sink.py::test_the_connection_test_writes_nothing]}
  check, plan, explain and test cases: {status: done, proof: [tests/uplink/postgres/test_postgres_config.py]}
  several hosts: {status: done, proof: [tests/uplink/postgres/test_postgres_connections.py::test_the_writable_host_is_used]}
  SCRAM channel binding: {status: todo, kind: not-planned, why: "asyncpg lacks it; channel_binding=require verifies the certificate instead"}
  a device whose rows are often, but not always, rejected delays no other: {status: todo, kind: defect, why: "at a slow server, the search falls behind, and all values wait once it holds 50,000"}
  a missing table delays only its own rule: {status: todo, kind: defect, why: "a batch is one transaction; a second uplink separates the rules"}
  a repeated report that overtakes its original is stored once: {status: done, proof: [tests/uplink/postgres/test_postgres_duplicates.py::test_a_current_value_that_overtakes_its_original_is_stored_once]}
  a repeated report and its original are stored once across a reconnection:
    status: exempt
    risk: wrong
    when: "A current value that is reported again can be stored twice if it overtakes its original (`live_first`), and the uplink reconnects before it sends the original."
    remedy: "Query with `SELECT DISTINCT time, value`."
    why: "the table does not say which rows were repeats"
  a row with a corrected time is stored once, whatever precedes its repeat: {status: done, proof: [tests/uplink/postgres/test_postgres_duplicates.py::test_a_corrected_record_is_stored_once_although_the_new_backlog_of_another_rule_precedes_it]}
  wide rows from tags that arrive separately: {status: todo, kind: not-planned, why: "records are not joined; a triggered record gives complete rows"}
  one row for each message, also under kill -9: {status: done, proof: [tests/system/publishing/test_message_rows.py::test_each_message_is_a_row_despite_kills]}
  a crash does not repeat a record that waited for other tags: {status: done, proof: [tests/simulation/gateway/test_message_records.py::test_a_crash_as_a_waiting_record_is_delivered_does_not_repeat_it]}
  a trigger in both a Sparkplug birth and its history has one record: {status: done, proof: [tests/simulation/gateway/test_message_records.py::test_each_trigger_of_an_outage_has_one_record_from_the_birth_or_the_history]}
  records with acknowledge queue their messages: {status: done, proof: [tests/simulation/gateway/test_message_handshake.py::test_triggers_queue_and_only_a_current_one_is_acknowledged]}
  retention: {status: todo, kind: not-planned, why: "the uplink deletes nothing; the manual has the statements"}
  Unix sockets, Kerberos and an HTTP proxy: {status: todo, kind: not-planned, why: "not implemented"}
  a size limit for responses: {status: todo, kind: defect, why: "asyncpg buffers a response of any announced size until the timeout"}
  sslmode=require without verification: {status: exempt, why: "it would not protect the password; `ca` accepts a self-signed certificate"}
  commands from a table: {status: exempt, why: "the uplink only writes"}
  an unchanged value is stored once across a restart: {status: done, proof: [tests/uplink/postgres/test_postgres_duplicates.py::test_a_repeat_is_dropped_only_if_its_original_is_stored]}
  an equal row that a unique column rejects is no fault: {status: done, proof: [tests/uplink/postgres/test_postgres_duplicates.py::test_a_row_that_a_unique_column_rejects_is_no_fault_if_it_equals_the_stored_one]}
  commits survive a failover to an asynchronous standby:
    status: exempt
    risk: lost
    when: "A failover to an asynchronous standby server loses the commits that had not reached it."
    remedy: "Use synchronous replication."
