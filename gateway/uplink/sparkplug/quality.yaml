# Features of the Sparkplug uplink, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: Sparkplug 3.0 (Eclipse Foundation), edge node, over MQTT 5.0 and 3.1.1
stack: {status: done, how: "custom payload codec and state machine in wire/, see docs/development/mqtt.md"}

peers:
  a host built on sparkplug-payload: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_interop.py]}
  pysparkplug: {status: done, proof: [tests/system/publishing/test_sparkplug_host.py]}
  Eclipse Tahu: {status: done, proof: [tests/system/publishing/test_tahu.py]}
  a SCADA product: {status: exempt, why: "none was available"}

uplink:
  "kind: sparkplug": {status: done, proof: [tests/system/publishing/test_sparkplug_node.py, tests/cases/config/sparkplug-rules/error.txt]}
  10,000 metrics across a rebirth, a kill and a restart, without a gap in seq: {status: done, proof: [tests/system/publishing/test_sparkplug_node.py]}
  bdSeq persists across restarts and power cuts: {status: done, proof: [tests/uplink/sparkplug/test_connection_number.py, tests/system/publishing/test_sparkplug_node.py]}
  store and forward from the journal: {status: done, proof: [tests/system/publishing/test_sparkplug_node.py]}
  the cursor advances after a broker round trip: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_uplink.py, tests/system/publishing/test_sparkplug_node.py]}
  copies of sent values are never set aside after their tag has changed: {status: todo, kind: defect, why: "they are after a crash, because the sent records are stored only at a stop, and with host_version 2.2, whose STATE identifies no session"}
  data sent between the failure of the primary host and its STATE offline is resent: {status: done, proof: [tests/system/publishing/test_sparkplug_node.py, tests/uplink/sparkplug/test_sparkplug_resend.py]}
  a host whose will is older than its STATE online loses nothing when it fails: {status: done, proof: [tests/system/publishing/test_sparkplug_host.py]}
  delivering the backlog of an edited rule after a restart: {status: done, proof: [tests/simulation/gateway/test_absent_hosts.py::test_the_backlog_of_an_edited_rule_is_delivered_after_a_restart]}
  a dropped message is sent again when a host requests a rebirth: {status: done, proof: [tests/simulation/gateway/test_host_gaps.py::test_a_single_dropped_message_is_sent_again]}
  nothing is lost at a broker that drops QoS 0 for a slow host:
    status: exempt
    risk: lost
    when: "Sparkplug uses QoS 0 and has no acknowledgement. A broker can drop messages if the host reads too slowly. They are sent again only if a host that publishes its STATE requests a rebirth within `host_silence`."
    remedy: "Enlarge the broker's queue (`max_queued_messages` in Mosquitto). Send values that must not be lost through another kind of uplink too."
  "with `echo: true`, nothing is lost at a broker whose access rules drop messages silently": {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_echo.py]}
  by default, silently dropped births are detected, and a write-only ACL raises no alarm: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_birth_echo.py, tests/system/publishing/test_sparkplug_access.py]}
  by default, rules that forbid DDATA or change during a connection are reported: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_birth_echo.py, tests/simulation/gateway/test_host_gaps.py]}
  by default, forbidden DDATA of a single device is a listed loss: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_birth_echo.py::test_forbidden_data_of_one_device_is_a_listed_loss]}
  by default, values that the rules forbid as DDATA are kept:
    status: exempt
    risk: lost
    when: "If the broker's access rules allow births but forbid DDATA, the values are lost. Within 12 minutes, once a device has sent two more messages, that is listed as a loss. It is only a note if the broker has never echoed any DDATA and no host requests rebirths."
    remedy: "Set [`echo: true`](../send/sparkplug.md#access-rules), which doubles the traffic."
    why: "QoS 0 has no acknowledgement, and a missing echo of DDATA may only mean that the node cannot read it"
  without read access, a single forbidden topic is detected:
    status: exempt
    risk: lost
    when: "If the node may not read its own topics, it cannot detect that the broker drops one of them. The status only notes that delivery is not verified."
    remedy: "Give the node read access, and set `echo: true`."
    why: "only NDEATH may use QoS 1, and only an MQTT 5 broker can reject it"
  with MQTT 3.1.1, rules that never allowed an echo are detected by default:
    status: exempt
    risk: lost
    when: "With MQTT 3.1.1, a broker that has always forbidden the node's topics drops all its values unnoticed. The status only notes that delivery is not verified."
    remedy: "Give the node read access, and set `echo: true`."
    why: "they cannot be distinguished from write-only access"
  a reload that changes tags announces the changes: {status: done, proof: [tests/system/publishing/test_sparkplug_node.py]}
  waiting values of renamed or removed tags and devices are set aside, and delivered once the name is restored: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_undefined.py, tests/system/publishing/test_sparkplug_node.py]}
  several brokers: {status: done, proof: [tests/system/publishing/test_sparkplug_node.py, tests/aio/transport/test_address_rotation.py]}
  data above the broker's maximum packet size is split into several messages: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_uplink.py]}
  a birth above the broker's maximum packet size: {status: exempt, why: "the standard requires one message for DBIRTH; the uplink reports its size and sends nothing"}
  over MQTT 3.1.1: {status: done, proof: [tests/system/publishing/test_sparkplug_node.py]}
  killing the broker loses no data if there is a primary host: {status: done, proof: [tests/system/publishing/test_sparkplug_node.py]}
  values wait for a host that is not the primary host: {status: done, proof: [tests/simulation/gateway/test_absent_hosts.py, tests/system/publishing/test_tahu.py]}
  values wait for a host that left before the first start: {status: done, proof: [tests/simulation/gateway/test_absent_hosts.py::test_a_host_that_left_before_the_first_start_gets_its_values_or_a_listed_loss]}
  values wait for every absent host:
    status: exempt
    risk: lost
    when: "Nothing is kept for a host that publishes no STATE, or whose STATE the access rules hide. A host that loses power together with its broker, and returns over 15 minutes after it, gets only the last `host_silence`. An absent host also misses rejected messages that are resent, and calculated values that waited for a dead device."
    remedy: "Set [`primary_host`](../send/sparkplug.md#outages) on the uplink."

payload:
  every field of the official schema, encoded and decoded: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_payload.py]}
  arbitrary bytes produce a payload or a protocol error: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_payload.py]}
  scalar types are read: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_payload.py]}
  Int64, Double, Boolean, String and Bytes are written: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_columns.py]}
  narrower types are written: {status: exempt, why: "engineering values have no fixed bit width"}
  DataSet and Template are read: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_payload.py]}
  DataSet and Template are published: {status: exempt, why: "the gateway has no such values"}
  arrays in commands: {status: exempt, why: "read as packed bytes, because no tag accepts an array"}
  quality 0, 192 and 500: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_columns.py]}
  is_historical: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_columns.py, tests/uplink/sparkplug/test_sparkplug_uplink.py, tests/system/publishing/test_sparkplug_node.py]}
  unit and range in births: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_columns.py]}
  births flag an unreliable device clock: {status: done, proof: [tests/pipeline/flow/test_device_states.py::test_a_birth_has_the_time_quality_of_each_value]}

node:
  births, data and deaths of several devices: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node.py, tests/uplink/sparkplug/test_sparkplug_interop.py]}
  devices that go offline and come back: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_uplink.py, tests/system/publishing/test_sparkplug_node.py]}
  seq and bdSeq wrap at 255: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node.py, tests/uplink/sparkplug/test_sparkplug_interop.py]}
  in a redundant pair, bdSeq increases by one with each connection: {status: exempt, why: "each gateway has half of the numbers, because one without a majority cannot know its partner's, and a repeated number would let a late NDEATH end the new session"}
  aliases are stable: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node.py, tests/uplink/sparkplug/test_sparkplug_interop.py]}
  aliases can be switched off, and integers from 2^63 are UInt64: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_births.py]}
  a dead device stays dead across a restart, and its calculated values survive: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_dead_devices.py]}
  a forbidden device or subscription does not delay others, and rejected values stay on disk: {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_rejections.py]}
  rebirth on request: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node_commands.py, tests/uplink/sparkplug/test_sparkplug_interop.py, tests/system/publishing/test_sparkplug_node.py]}
  STATE of the primary host: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node.py, tests/uplink/sparkplug/test_sparkplug_interop.py, tests/system/publishing/test_sparkplug_node.py]}
  STATE in the Sparkplug 2.2 format: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_old_state.py, tests/system/publishing/test_cloud_services.py], how: "with a scripted host"}
  a DCMD with more than 64 metrics: {status: exempt, why: "it is rejected as a whole, which the log and the node's metrics report"}
  metrics of the node itself (NDATA): {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node.py, tests/uplink/sparkplug/test_sparkplug_uplink.py]}
  a DCMD that a stalled connection may have held expires: {status: done, proof: [tests/simulation/gateway/test_held_commands.py]}
  DCMD writes tags that a rule allows, with all checks: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node_commands.py, tests/system/publishing/test_sparkplug_node.py]}
  renamed metrics, metrics in folders: {status: done, proof: [tests/kit/sparkplug/wire/test_sparkplug_node.py, tests/system/publishing/test_sparkplug_node.py]}
  renamed devices: {status: todo, kind: not-planned, why: "in rules of this uplink, `rename` accepts only tags"}
  a repeated DCMD is executed once:
    status: exempt
    risk: write
    when: "A DCMD has no id, so a command that a host sends twice is executed twice."
    remedy: "Do not let the host retry pulses or steps."

conformance:
  "all laws of the uplink conformance suite, with `echo: true`": {status: done, proof: [tests/uplink/conformance/test_broker_laws.py::test_sparkplug]}
  "with `echo: true`, echoes that the broker delays do not make a fast link count as limited": {status: done, proof: [tests/uplink/sparkplug/test_sparkplug_echo.py::test_delayed_echoes_are_not_taken_for_a_saturated_link]}
