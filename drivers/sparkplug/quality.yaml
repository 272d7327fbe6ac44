# Features of the Sparkplug driver, and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: Sparkplug B 3.0 and 2.2, as a host application
stack: {status: done, how: "gateway/kit/sparkplug/wire", proof: &values [tests/drivers/sparkplug/test_sparkplug_values.py]}

peers:
  Eclipse Tahu's client (npm sparkplug-client 3.2.4) with mosquitto: {status: done, proof: &real [tests/drivers/sparkplug/test_sparkplug_peers.py]}
  the gateway's own Sparkplug uplink: {status: done, proof: *real}
  a commercial edge node: {status: exempt, why: "none was available"}
  the Sparkplug TCK: {status: todo, kind: missing-test, why: "never run; it requires a clean session, which needs `session_expiry: 0s`"}

reading:
  births, aliases and deaths with bdSeq: {status: done, proof: &host [tests/drivers/sparkplug/test_sparkplug_host_rules.py]}
  sequence gaps per edge node, and rate-limited rebirth requests: {status: done, proof: *host}
  historical values: {status: done, proof: *host}
  null values and quality properties: {status: done, proof: *values}
  scalars, arrays and data sets: {status: done, how: "arrays only with the specification's examples, because Tahu's client has none", proof: *values}
  template instances: {status: done, proof: *host}
  compressed payloads: {status: done, proof: *real}
  tags discovered with match: {status: done, proof: *real}
  values that precede their discovered tags are held on disk: {status: done, proof: &changes [tests/drivers/sparkplug/test_sparkplug_changes.py]}
  devices and tags change without a reconnect: {status: done, proof: *changes}
  a death whose bdSeq differs from the birth's: {status: done, proof: *host}
  QoS 1 data that the broker queued survives a restart and a kill: {status: done, proof: *real}
  a reorder timeout: {status: todo, kind: defect, why: "messages out of order, as some clustered brokers deliver them, count as a gap and cause a rebirth"}
  an unusable metric costs only itself: {status: done, proof: [tests/runtime/test_discovery_of_many_nodes.py]}
  tags discovered for metrics that no birth defines: {status: todo, kind: not-planned, why: "they are counted and reported, and a configured tag reads them"}
  quick discovery if many nodes have an unusable metric: {status: todo, kind: defect, why: "each such metric costs two checks of the configuration, up to 200 in all, before any tag is added"}
  edge nodes and devices discovered by wildcards: {status: todo, kind: not-planned, why: "each device is configured by its IDs"}
  multi-part files, and parameters of templates: {status: todo, kind: not-planned, why: "a multi-part value is bad/invalid; parameters are ignored"}
  several brokers for one edge node: {status: todo, kind: not-planned, why: "a link has one broker"}

writing:
  scalar metrics, confirmed by the reported value: {status: done, proof: *real}
  a value that the node already shows is sent at once: {status: done, proof: [tests/drivers/sparkplug/test_sparkplug_commands.py]}
  members of template instances: {status: done, proof: *host}
  arrays and data sets: {status: todo, kind: not-planned, why: "`gateway check` rejects `write` on a structure"}
  STATE of a primary host: {status: done, proof: *real}

tools:
  probe, simulate and Find tags: {status: done, proof: [tests/drivers/sparkplug/test_sparkplug_tools.py]}
  explain and test cases for maps: {status: todo, kind: not-planned, why: "the driver's steps are not shown, and cases cannot give a payload"}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  silent-part:
    status: exempt
    risk: wrong
    when: "Metrics are sent only when they change. One that the node no longer updates stays good while its device is online."
    remedy: "For a value that must vary, raise an alarm with [`stuck`](../connect/windows.md)."
    why: "a silent metric cannot be told from a constant one"
