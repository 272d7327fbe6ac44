# Features of the HTTP driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: HTTP/1.1 (RFC 9110, RFC 9112)
stack: {status: done, how: "h11 parses and serializes the messages", proof: &polling [tests/drivers/http/test_http_polling.py]}

peers:
  Python's http.server: {status: done, proof: &tools [tests/drivers/http/test_http_tools.py]}
  Python's http.client, against a gateway that is killed: {status: done, proof: &kill [tests/drivers/http/test_http_kill.py]}
  real devices and cloud services: {status: exempt, why: "none was available"}

polling:
  a path for each device, and one request for devices that share it: {status: done, proof: *polling}
  a missing or wrongly typed field affects only its tag: {status: done, proof: *polling}
  an unresponsive path does not delay the others: {status: done, proof: *polling}
  Retry-After, gzip, and the limit on a response: {status: done, proof: *polling}
  tokens, Basic authentication, and a renewed token: {status: done, proof: *polling}
  TLS with a private CA: {status: done, proof: *tools}
  OAuth 2 and proxies: {status: todo, kind: missing-test, why: "they use the HTTP uplink's client, and are tested only there"}
  Digest authentication, redirects, POST requests, pagination, XML: {status: todo, kind: not-planned, why: "not implemented"}

webhooks:
  the response waits for the disk, and is 503 while storage is blocked: {status: done, proof: &webhook [tests/drivers/http/test_http_webhook.py]}
  no acknowledged value is lost in a kill: {status: done, proof: *kill}
  devices by path or by a field, and lists of records: {status: done, proof: *webhook}
  tokens, TLS and client certificates: {status: done, proof: *webhook}
  limits on size, rate and time: {status: done, proof: *webhook}
  GET requests, forms and HMAC signatures: {status: todo, kind: not-planned, why: "not implemented"}
  dropping the duplicates of a retried request: {status: done, proof: [tests/drivers/http/test_http_webhook.py::test_a_retry_with_an_idempotency_key_continues_after_the_stored_records, tests/drivers/http/test_http_webhook.py::test_readings_are_marked_if_their_body_is_known_or_they_precede_the_start]}
  a retry across a restart is dropped or marked: {status: done, proof: [tests/simulation/gateway/test_repeated_messages.py::test_a_webhook_request_is_recognised_after_a_restart]}
  a retry is marked although the disk was full when the gateway stopped: {status: done, proof: [tests/simulation/gateway/test_repeated_messages.py::test_a_retry_is_marked_although_a_full_disk_has_stored_nothing]}
  a request that a failed disk cannot store is marked: {status: done, proof: [tests/simulation/gateway/test_repeated_messages.py::test_a_request_that_a_failed_disk_cannot_store_is_good_only_once]}
  a request is published from a full disk only once it has left a trace: {status: done, proof: [tests/simulation/gateway/test_repeated_messages.py::test_a_request_is_not_published_from_a_full_disk_before_it_has_left_a_trace]}
  requests are marked while the gateway runs without its disk: {status: done, proof: [tests/simulation/gateway/test_repeated_messages.py::test_requests_to_a_gateway_that_runs_without_its_disk_are_good_only_once]}
  a retry without a key is marked if the network has lost the response: {status: done, proof: [tests/drivers/http/test_http_webhook.py::test_a_retry_is_marked_if_the_network_has_lost_the_response]}
  duplicates of a retry without a key, after a lost response:
    status: exempt
    risk: wrong
    when: "If a webhook's response is lost behind a proxy, in the sender, or by an immediate reset of the connection, and the sender repeats the request without an `Idempotency-Key`, its values are passed on twice without a mark. Only an SQL database drops them, and only if the device has `time`."
    remedy: "Send an `Idempotency-Key`, or a serial number for a [unique column](../send/databases.md#one-row-per-message)."
    why: "without a key, the retry of an answered request looks like a second event"

commissioning:
  probe, simulate, browse, explain, test cases and the connection test: {status: done, proof: *tools}

writing:
  commands: {status: todo, kind: not-planned, why: "not implemented"}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: done, proof: [tests/conformance/test_laws.py]}
  event-order: {status: exempt, why: "a polled response is the current state, and has no events"}
  reduced-grant: &no-grant {status: exempt, why: "nothing is negotiated"}
  command-outcomes: &read-only {status: exempt, why: "the driver only reads"}
  isolated-write: *read-only

conformance of webhooks:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  reduced-grant: *no-grant
  command-outcomes: *read-only
  isolated-write: *read-only
