# What the fleet server and pairing can do, and what proves it. done: proven by the tests named; todo: missing;
# exempt: left out on purpose, with the reason. The documentation claims nothing beyond `done`.
protocol: "HTTP/1.1 (RFC 9110, 9112) over TLS 1.3 with certificates on both sides; SPAKE2; gRPC; Standard Webhooks"
stack: {status: done, how: "own HTTP on OpenSSL; python-spake2; grpcio; see docs/development/fleet.md"}

serving:
  ranges and entity tags, also with curl: {status: done, proof: [tests/fleet/server/test_https.py::test_ranges, tests/fleet/server/test_https.py::test_curl_fetches_resumes_and_checks_in]}
  only three folders, only to members: {status: done, proof: [tests/fleet/server/test_https.py::test_nothing_else_of_the_folder_is_served, tests/fleet/server/test_https.py::test_only_members_get_files_unless_the_settings_say_so]}
  slow and numerous peers: {status: done, proof: [tests/fleet/server/test_https.py::test_slow_peers_hold_nobody_up_and_are_ended, tests/fleet/server/test_https.py::test_whoever_has_the_most_connections_makes_room]}
  new, older and half copied publications: {status: done, proof: [tests/fleet/server/test_server_process.py]}
  HTTP/2 and HTTP/3: {status: exempt, why: "a gateway fetches one file after the other; plain web servers have them"}
  Last-Modified, and several ranges in one request: {status: exempt, why: "two publications may fall into one second; agents ask for one range"}
  a limit on handshakes in a second: {status: todo, why: "connections are limited, their rate is not: strangers can keep the server's core busy"}
  open requests for logs and support files survive a restart: {status: todo, why: "they are kept in memory; the command reports the loss and must be repeated"}
  older agents that join during a stopped roll-out: {status: todo, why: "they get no version while it is stopped"}
  metrics of the server: {status: todo, why: "not written yet; health and gateway fleet status show its troubles"}

pairing:
  one guess for each code: {status: done, proof: [tests/fleet/server/test_pairing.py::test_a_wrong_code_has_one_guess_and_both_ends_say_so, tests/fleet/server/test_pairing.py::test_who_overheard_the_public_part_has_one_guess]}
  a man in the middle: {status: done, proof: [tests/fleet/server/test_pairing.py::test_a_man_in_the_middle_is_noticed_though_he_changes_nothing, tests/fleet/server/test_pairing.py::test_even_with_the_servers_certificate_he_can_change_nothing]}
  strangers keep nobody from pairing: {status: done, proof: [tests/fleet/server/test_pairing.py::test_strangers_who_wait_keep_nobody_from_pairing]}
  codes as people type them: {status: done, proof: [tests/fleet/server/test_pairing_code.py]}
  a name is not taken over silently: {status: done, proof: [tests/fleet/server/test_pairing.py::test_a_name_is_taken_over_only_when_a_person_says_so]}
  joining by stick or web server, and leaving: {status: done, proof: [tests/fleet/server/test_joining.py]}
  through a proxy: {status: done, proof: [tests/fleet/server/test_joining.py::test_pairing_and_renewal_go_through_the_gateways_proxy]}
  a changed encryption key needs an administrator: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_a_changed_encryption_key_needs_an_administrator]}
  the first key of a member is verified: {status: todo, why: "it is trusted on first use; only a later change needs an administrator"}
  a deadline for peers that are not authenticated: {status: done, proof: [tests/fleet/server/test_pairing_deadline.py]}
  reviewed by somebody from outside: {status: todo, why: "the exchange around SPAKE2 is our own, and only our two ends speak it"}

enrolment tokens:
  hashed, idempotent, expiring and revocable: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_a_token_pairs_once_idempotently_and_is_stored_hashed, tests/fleet/server/test_enrolment.py::test_expired_revoked_and_unknown_tokens_are_rejected_after_a_restart]}
  each use is counted once: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_concurrent_gateways_get_exactly_the_tokens_uses, tests/fleet/server/test_enrolment.py::test_a_lost_response_does_not_waste_the_token, tests/fleet/server/test_enrolment.py::test_a_failed_write_does_not_waste_the_token, tests/fleet/server/test_cluster_records.py]}
  server and root are pinned: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_the_secret_is_not_sent_to_another_server, tests/fleet/server/test_enrolment.py::test_the_token_pins_the_root_also_across_a_rotation]}
  no member is changed: {status: done, proof: [tests/fleet/server/test_enrolment.py::test_a_token_never_changes_a_member]}
  in the console and its API: {status: done, proof: [tests/console/test_fleet_token_pages.py]}
  revoked when their creator is removed: {status: done, proof: [tests/fleet/server/test_removed_creator.py]}
  the manual's task run by Ansible: {status: todo, why: "the command and its output are tested, Ansible itself is not run"}

certificates:
  renewed in time, after their end, and with wrong clocks: {status: done, proof: [tests/fleet/server/test_https.py::test_the_server_says_when_a_certificate_is_due, tests/fleet/server/test_https.py::test_a_certificate_that_has_ended_gets_a_new_one_and_nothing_else, tests/fleet/server/test_https.py::test_a_gateway_takes_its_server_whatever_its_own_clock_says]}
  shut out at once: {status: done, proof: [tests/fleet/server/test_https.py::test_a_gateway_is_shut_out_in_the_middle_of_a_file]}
  a new key for a gateway or for the authority: {status: todo, why: "only by leaving and pairing again"}

cluster:
  one server at a time, and another one takes over: {status: done, proof: [tests/fleet/server/test_cluster_records.py]}
  several addresses in a gateway's identity: {status: todo, why: "a name or an address must lead to the member that listens"}
  commands at a member that stands by: {status: todo, why: "it names the member that serves, and passes nothing on"}
  the authority's key hidden from clients of the cluster: {status: todo, why: "the store has no rights for them; only applications are kept out"}

notifications:
  gRPC stream, also with grpcurl: {status: done, proof: [tests/fleet/server/test_notifications.py::test_the_stream_tells_of_news_until_the_gateway_is_shut_out, tests/fleet/server/test_notifications.py::test_grpcurl_reads_the_stream_with_a_certificate_and_not_without]}
  signed webhooks: {status: done, proof: [tests/fleet/server/test_notifications.py::test_a_webhook_hears_of_news_and_of_a_stop_as_standard_webhooks_verifies]}
  webhooks that outlast a restart: {status: todo, why: "they wait in memory; the audit has each event"}
  the stream with a wrong clock or through a proxy: {status: exempt, why: "grpcio always checks dates; the gateway asks at its usual times"}
