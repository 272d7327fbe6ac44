# Features of the fleet server and pairing, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: "HTTP/1.1 (RFC 9110, 9112) over TLS 1.3 with certificates on both sides; SPAKE2; gRPC; Standard Webhooks"
stack: {status: done, how: "custom HTTP server on OpenSSL; python-spake2; grpcio; see docs/development/fleet.md"}

serving:
  ranges and entity tags, including with curl: {status: done, proof: [tests/fleet/server/test_https.py::test_ranges, tests/fleet/server/test_https.py::test_curl_fetches_resumes_and_checks_in]}
  only three directories are served, and only to members: {status: done, proof: [tests/fleet/server/test_https.py::test_other_files_in_the_repository_folder_are_not_served, tests/fleet/server/test_https.py::test_only_members_get_files_unless_public_access_is_enabled]}
  slow and numerous peers: {status: done, proof: [tests/fleet/server/test_https.py::test_slow_peers_block_no_one_and_time_out, tests/fleet/server/test_https.py::test_peer_with_the_most_connections_is_evicted_first]}
  new, older and partially copied publications: {status: done, proof: [tests/fleet/server/test_server_process.py]}
  HTTP/2 and HTTP/3: {status: exempt, why: "a gateway fetches files one at a time; ordinary web servers support both protocols"}
  Last-Modified, and several ranges in one request: {status: exempt, why: "two publications can have the same timestamp in seconds; agents request only one range"}
  a limit on handshakes per second: {status: todo, kind: defect, why: "the number of connections is limited, but not their rate, so unauthenticated peers can keep the server's CPU core busy"}
  pending requests for logs and support files survive a restart: {status: todo, kind: defect, why: "they are kept in memory; the command reports the loss and must be repeated"}
  a gateway that is too old is named: {status: done, proof: [tests/fleet/test_earlier_releases.py]}
  an agent names a server that is too old: {status: exempt, why: "no response of the server has its release"}
  drift during a pause holds back the next stage: {status: todo, kind: defect, why: "the gateway needs attention, but its passed probation still counts for the stage"}
  server metrics: {status: todo, kind: not-planned, why: "not implemented; the health report and `gateway fleet status` show the server's problems"}

pairing:
  one guess per code: {status: done, proof: [tests/fleet/server/test_pairing.py::test_wrong_code_gets_one_guess_and_both_sides_report_it, tests/fleet/server/test_pairing.py::test_eavesdropper_with_the_public_part_gets_one_guess]}
  a man-in-the-middle attack: {status: done, proof: [tests/fleet/server/test_pairing.py::test_passive_man_in_the_middle_is_detected, tests/fleet/server/test_pairing.py::test_man_in_the_middle_with_the_server_certificate_cannot_alter_messages]}
  unauthenticated peers cannot block pairing: {status: done, proof: [tests/fleet/server/test_pairing.py::test_pending_unknown_peers_do_not_block_pairing]}
  codes are accepted as users type them: {status: done, proof: [tests/fleet/server/test_pairing_code.py]}
  an existing name is not reassigned silently: {status: done, proof: [tests/fleet/server/test_pairing.py::test_existing_name_is_reused_only_with_replace]}
  joining by USB stick or web server, and leaving: {status: done, proof: [tests/fleet/server/test_joining.py]}
  through a proxy: {status: done, proof: [tests/fleet/server/test_joining.py::test_pairing_and_renewal_go_through_the_gateways_proxy]}
  a changed encryption key requires an administrator: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_a_changed_encryption_key_needs_an_administrator]}
  the first key of a member is verified: {status: todo, kind: not-planned, why: "it is trusted on first use; only a later change needs an administrator"}
  a deadline for unauthenticated peers: {status: done, proof: [tests/fleet/server/test_pairing_deadline.py]}
  external review: {status: todo, kind: missing-test, why: "the exchange around SPAKE2 is specific to this project, and only our client and server implement it"}

enrolment tokens:
  hashed, idempotent, expiring and revocable: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_a_token_pairs_once_idempotently_and_is_stored_hashed, tests/fleet/server/test_enrolment.py::test_expired_revoked_and_unknown_tokens_are_rejected_after_a_restart]}
  each use is counted once: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_concurrent_gateways_get_exactly_the_tokens_uses, tests/fleet/server/test_enrolment.py::test_a_lost_response_does_not_waste_the_token, tests/fleet/server/test_enrolment.py::test_a_failed_write_does_not_waste_the_token, tests/fleet/server/storage/test_cluster_records.py]}
  the server and the root are pinned: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_the_secret_is_not_sent_to_another_server, tests/fleet/server/test_enrolment.py::test_the_token_pins_the_root_also_across_a_rotation]}
  a token never changes an existing member: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_a_token_never_changes_a_member]}
  in the console and its API: {status: done, proof: [tests/console/pages/test_fleet_token_pages.py]}
  revoked when their creator is removed: {status: done, proof: [tests/fleet/server/test_removed_creator.py]}
  the task from the manual, run by Ansible: {status: todo, kind: missing-test, why: "the command and its output are tested, but Ansible itself is not run"}

certificates:
  renewal before expiry, after expiry, and with wrong clocks: {status: done, proof: [tests/fleet/server/test_https.py::test_server_signals_when_a_certificate_is_due_for_renewal, tests/fleet/server/test_https.py::test_expired_certificate_can_only_be_renewed, tests/fleet/server/test_https.py::test_gateway_accepts_its_server_regardless_of_its_own_clock]}
  blocking a gateway takes effect immediately: {status: done, proof: [tests/fleet/server/test_https.py::test_blocking_a_gateway_aborts_its_download]}
  a new key for a gateway or for the authority: {status: todo, kind: not-planned, why: "possible only by leaving the fleet and pairing again"}

cluster:
  one active server at a time, with failover to another: {status: done, proof: [tests/fleet/server/storage/test_cluster_records.py]}
  several addresses in a gateway's identity: {status: todo, kind: not-planned, why: "one host name or address must route to the active member"}
  commands on a standby member: {status: todo, kind: not-planned, why: "a standby member reports which member is active, and does not forward the command"}
  the authority's key is hidden from cluster clients: {status: todo, kind: defect, why: "the store has no access control for cluster clients; only applications are denied access"}

notifications:
  gRPC stream, including with grpcurl: {status: done, proof: [tests/fleet/server/test_notifications.py::test_stream_notifies_until_the_gateway_is_blocked, tests/fleet/server/test_notifications.py::test_grpcurl_reads_the_stream_with_a_certificate_and_not_without]}
  signed webhooks: {status: done, proof: [tests/fleet/server/test_notifications.py::test_webhook_gets_publication_and_stop_signed_per_standard_webhooks]}
  webhooks that survive a restart: {status: done, proof: [tests/fleet/server/test_notifications.py::test_a_waiting_message_is_delivered_once_after_a_restart], how: "a message is saved just after its event, not in the same commit"}
  the stream with a wrong clock or through a proxy: {status: exempt, why: "grpcio always checks certificate dates; the gateway polls on its normal schedule instead"}
