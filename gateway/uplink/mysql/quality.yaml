# Features of the uplink to MariaDB and MySQL, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: MariaDB and MySQL
stack: {status: done, how: "asyncmy behind gateway/uplink/sql; batching and retries in gateway/uplink/batching"}

peers:
  MariaDB 10.11: {status: done, proof: [tests/uplink/mysql/test_mysql_gateway.py]}
  MySQL in the automated tests: {status: todo, kind: missing-test, why: "Debian lacks it; the same tests were tried against MySQL 9.6"}
  Galera clusters, proxies and hosted services: {status: todo, kind: missing-test, why: "they were not tried; the uplink needs GET_LOCK and session variables"}

uplink:
  the laws of the uplink conformance suite: {status: done, proof: [tests/uplink/mysql/test_mysql_gateway.py::test_law, tests/uplink/mysql/test_mysql_gateway.py::test_law_for_wide_rows]}
  each value once across crashes of the gateway and the server: {status: done, proof: [tests/uplink/mysql/test_mysql_gateway.py::test_each_value_and_alarm_arrives_once_across_crashes_of_both_sides]}
  repeated records, snapshots and corrected times make no duplicate: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_repeated_points_are_kept_and_repeated_records_are_not, tests/uplink/mysql/test_mysql_sink.py::test_a_snapshot_adds_only_values_that_are_missing, tests/uplink/mysql/test_mysql_sink.py::test_a_record_whose_time_is_corrected_later_is_stored_once]}
  a repeated reading is stored once, and equal events are all kept: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_a_repeat_is_dropped_only_if_its_original_is_stored]}
  64-bit integers, NaN, quotes and SQL in texts, and names that differ in case: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_each_type_is_stored_exactly, tests/uplink/mysql/test_mysql_sink.py::test_names_stay_text_and_keep_their_case]}
  times are UTC in any time zone of the server: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_times_are_utc_and_qualities_read_as_elsewhere]}
  latest does not depend on the order of arrival: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_latest_has_the_highest_rank_in_any_order]}
  a value that does not fit is set aside in any sql_mode: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_a_value_that_does_not_fit_is_rejected_and_stored_later]}
  a row that a unique key rejects is no fault if it equals the stored row: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_a_conflict_is_no_fault_only_if_the_stored_row_is_equal]}
  a missing table, column or privilege, or a read-only server, makes values wait: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_values_wait_for_a_usable_database]}
  a number is never the position of a member of an ENUM: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_a_number_is_never_the_position_of_a_member]}
  a number without names in a SET column: {status: done, how: "a label that is no member is set aside; a plain number stays a mask, with a warning", proof: [tests/uplink/mysql/test_mysql_sink.py::test_a_number_is_never_the_position_of_a_member, tests/uplink/mysql/test_mysql_sink.py::test_a_mask_without_flags_is_stored_with_a_warning]}
  rules with a table need only written_rows: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_rules_with_a_table_need_only_written_rows]}
  TLS and client certificates: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_tls_verifies_the_server_and_presents_the_certificate]}
  the console's Test writes nothing: {status: done, proof: [tests/uplink/mysql/test_mysql_sink.py::test_the_connection_test_writes_nothing_and_the_documented_privileges_suffice]}
  several hosts, Unix sockets, and logins with ed25519, PAM or Kerberos: {status: todo, kind: not-planned, why: "not implemented"}
  a missing table delays only its own rule: {status: todo, kind: defect, why: "a batch is one transaction; a second uplink separates the rules"}
  a size limit for responses: {status: todo, kind: defect, why: "asyncmy buffers up to 1 GB for each packet until the timeout"}
  commits survive a crash with any setting of the server:
    status: exempt
    risk: lost
    when: "A server with `innodb_flush_log_at_trx_commit` 0 or 2 loses its last second of commits in a crash, and a failover to an asynchronous replica loses those that had not reached it."
    remedy: "Keep the default of 1, and use semi-synchronous replication."
  a repeated report and its original are stored once across a reconnection:
    status: exempt
    risk: wrong
    when: "A current value that is reported again can be stored twice if it overtakes its original (`live_first`), and the uplink reconnects before it sends the original."
    remedy: "Query with `SELECT DISTINCT time, value`."
    why: "the table does not say which rows were repeats"
  the form accepts a user name in the url without a warning: {status: todo, kind: defect, why: "it warns about a login in the URL although that holds only the required user name"}
