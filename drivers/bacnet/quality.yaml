# Features of the BACnet/IP driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: BACnet/IP (ASHRAE 135, annex J), as a client
stack: {status: done, how: "the gateway's own", proof: &peers [tests/drivers/bacnet/test_bacnet_driver_peers.py]}

peers:
  bacpypes3: {status: done, proof: *peers}
  rusty-bacnet: {status: done, proof: *peers}
  a real device, router or BBMD: {status: exempt, why: "none was available"}
  a router and a BBMD in network namespaces: {status: done, proof: &interop [tests/drivers/bacnet/wire/test_bacnet_wire_interop.py]}
  Wireshark: {status: done, proof: *interop}

reading:
  segmented requests, and text in JIS X 0208: {status: todo, kind: not-planned, why: "not implemented"}
  addresses in common notations: {status: done, proof: &config [tests/drivers/bacnet/test_bacnet_config.py]}
  test cases and explain: {status: done, proof: *config}
  Who-Is, fixed addresses and devices behind routers: {status: done, proof: &polling [tests/drivers/bacnet/test_bacnet_polling.py]}
  a device that moves, is replaced, or has a duplicate instance: {status: done, proof: *polling}
  requests sized to the device, with fallback to smaller ones and to ReadProperty: {status: done, proof: *polling}
  a missing object affects only its own tag: {status: done, proof: *polling}
  status flags and reliability as quality: {status: done, proof: *polling}
  dead devices do not delay the others: {status: done, proof: *polling}
  a slow MS/TP line slows the scans, and no device is reported lost: {status: done, proof: &lines [tests/drivers/bacnet/test_bacnet_lines.py]}
  values of a long scan have the time of their response: {status: done, proof: *lines}
  responses from another UDP port: {status: done, proof: [tests/drivers/bacnet/test_bacnet_addressing.py]}
  rarely scanned devices follow the loss and return of their router: {status: done, proof: *lines}
  all devices behind a dead router are lost at once: {status: todo, kind: defect, why: "the router is not probed; each device is lost by its own timeouts"}
  an overload warning for a line that has only COV tags: {status: todo, kind: defect, why: "the status shows its load, but only late scans cause the warning"}
  Who-Is on several networks: {status: todo, kind: not-planned, why: "a link serves one network; the status names `listen`"}
  a BBMD that forgets the registration: {status: done, proof: *polling}
  the port is free after a reload: {status: done, proof: *polling}
  COV with renewal, restart detection and polling as a fallback: {status: done, proof: [tests/drivers/bacnet/test_bacnet_subscriptions.py]}
  a repeated or late notification does not overwrite a newer value: {status: done, proof: [tests/drivers/bacnet/test_bacnet_subscriptions.py]}
  first values for the other tags while an unresponsive object is searched for: {status: todo, kind: defect, why: "they arrive when the search ends, within a minute"}
  notifications acknowledged only once they are on disk: {status: done, proof: [tests/drivers/bacnet/test_bacnet_subscriptions.py::test_a_notification_is_acknowledged_only_once_it_is_on_disk]}
  cancelling subscriptions when the gateway stops: {status: todo, kind: not-planned, why: "they expire after cov_lifetime"}
  dates, times, whole arrays and structures as tags: {status: todo, kind: not-planned, why: "not implemented"}
  alarms, trend logs, schedules, MS/TP, BACnet/SC, a BACnet server: {status: todo, kind: not-planned, why: "not implemented"}

writing:
  an inhibit of the present value covers its overrides: {status: done, proof: [tests/conformance/test_overlapping_tags.py]}
  priorities, release and read-back: {status: done, proof: &writing [tests/drivers/bacnet/test_bacnet_writing.py]}
  a read after a write to a subscribed object: {status: done, proof: *lines}
  a higher priority that holds the value is named: {status: done, proof: *writing}
  a write without a response is reported as unknown, and not retried: {status: done, proof: *writing}
  priorities 1, 2 and 6 are rejected: {status: done, proof: *config}

tools:
  a simulator that bacpypes3 and rusty-bacnet read and write: {status: done, proof: [tests/drivers/bacnet/tools/test_bacnet_simulator.py]}
  probe, scan, browsing and import from a device: {status: done, proof: [tests/drivers/bacnet/tools/test_bacnet_commands.py]}
  import of EDE files with state texts and units: {status: done, proof: [tests/drivers/bacnet/tools/test_bacnet_ede.py]}
  simulated array elements, cov-increment and retransmission: {status: todo, kind: not-planned, why: "not implemented"}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  slow-line: {status: done, proof: [tests/conformance/test_laws.py]}
  long-scan: {status: done, proof: [tests/conformance/test_laws.py]}
  single-read-back: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  device-clock: &no-time {status: exempt, why: "responses and notifications have no timestamp; values get the gateway's time"}
  gateway-time: *no-time
  event-order: &no-order {status: exempt, why: "a notification has the current value and no timestamp"}
  reduced-grant: {status: exempt, why: "polling negotiates nothing; smaller requests lose no values"}

conformance of COV:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  device-clock: *no-time
  gateway-time: *no-time
  event-order: *no-order
