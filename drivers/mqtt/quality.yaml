# Features of the MQTT driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: MQTT 3.1.1 and 5.0, as a subscriber
stack: {status: done, how: "the gateway's own client, shared with the uplinks", proof: &mosquitto [tests/drivers/mqtt/test_mqtt_driver_mosquitto.py]}

peers:
  mosquitto and its clients: {status: done, proof: *mosquitto}
  real devices: {status: exempt, why: "none was available"}

reading:
  scale and invalid for members of a structure: {status: todo, kind: not-planned, why: "the configuration is refused; give the member its own tag"}
  encoding for JSON payloads and for writes: {status: todo, kind: not-planned, why: "the key applies only to read-only strings in plain payloads"}
  a quality for NaN in a structure: {status: done, proof: [tests/conversions/test_stated_types.py]}
  JSON, plain text, CBOR and MessagePack: {status: done, proof: &driver [tests/drivers/mqtt/test_mqtt_driver.py]}
  tags with topics of their own, and devices that share a topic: {status: done, proof: *driver}
  a missing or wrongly typed field affects only its tag: {status: done, proof: *driver}
  an unreadable message is counted, shown and acknowledged: {status: done, proof: *mosquitto}
  retained and queued messages are not presented as fresh: {status: done, proof: *mosquitto}
  a silent topic turns bad: {status: done, proof: *driver}
  a reload keeps the values of unchanged tags: {status: done, proof: [tests/runtime/test_readings_of_pushing_devices.py, tests/runtime/test_reloads_of_pushing_devices.py]}
  a renamed tag keeps its value: {status: todo, kind: defect, why: "despite its `uid`, an MQTT, webhook or text tag is `bad/not-yet-read` until its next message"}
  the alarm `silent` counts from the last value: {status: done, proof: [tests/runtime/test_silence_of_pushing_devices.py]}
  availability topics and last wills: {status: done, proof: *driver}
  wildcards discover devices, without losing their first messages: {status: done, proof: [tests/system/reloads/test_discovered_devices.py, tests/drivers/mqtt/test_mqtt_discovery.py]}
  overlapping `where` in a duplicated device: {status: done, proof: [tests/config/editing/test_device_copies.py::test_no_copy_takes_a_value_from_the_list_of_another_device]}
  a recipe continues past an unchanged value of a device that reports only changes: {status: todo, kind: defect, why: "no report arrives, so the read-back ends as `unknown`; `verify: none` avoids that"}
  discovering devices by a field of a shared topic: {status: todo, kind: not-planned, why: "not implemented: a discovered device needs a topic of its own"}
  less CPU time per message than Telegraf: {status: todo, kind: defect, why: "see docs/performance.md. Each message passes the journal, and no single function dominates the profile"}
  removed links leave no files: {status: todo, kind: defect, why: "a small file for each removed or renamed link can stay in `mqtt-sessions`"}
  another gateway's messages, with quality and time, without duplicates: {status: done, proof: &collector [tests/system/publishing/test_collector.py, tests/drivers/mqtt/test_mqtt_gateway_format.py]}
  killing the sending or the collecting gateway loses nothing: {status: done, how: "only messages that the collector was writing can be stored twice", proof: *collector}
  another gateway's count of thinned values is stored, counted and published: {status: done, how: "tested with prepared messages, not with a sender whose buffer is full", proof: *collector}
  detecting values that another gateway dropped without a count:
    status: todo
    kind: defect
    why: "only the sender raises an alarm for `full: drop_oldest`; see docs/gateways/collecting.md"
  a configuration that reads its own messages is rejected: {status: done, proof: [tests/pipeline/plan/test_loops.py]}
  several records in one message: {status: done, proof: [tests/kit/messages/test_message_model.py]}
  a path that selects an item by two keys: {status: todo, kind: not-planned, why: "probe suggests positions; use `records` and `where`"}
  redelivered readings with a device time are recognised: {status: done, proof: [tests/drivers/mqtt/test_mqtt_driver.py::test_redelivered_and_retained_readings_are_marked_but_not_their_equal_successors]}
  a redelivery is dropped, or has its device time or a mark: {status: done, proof: [tests/simulation/gateway/test_repeated_messages.py::test_a_redelivery_is_dropped_with_proof_and_marked_in_doubt]}
  detecting messages that the broker dropped:
    status: exempt
    risk: lost
    common: "Messages from MQTT devices"
    when: "While the gateway is disconnected, the broker silently drops messages with QoS 0, those beyond its queue, and all after `session_expiry`."
    remedy: "Publish with QoS 1, and [size the broker's queue](../../drivers/mqtt/README.md#delivery) for the longest outage."
    proof:
      - tests/system/test_common_limits.py::test_a_larger_queue_in_the_broker_covers_a_stop

writing:
  limits and inhibits of the other fields of a template: {status: done, proof: [tests/conformance/test_overlapping_tags.py]}
  commands with effects that the template does not show:
    status: exempt
    risk: write
    when: "A message can change an inhibited output without naming its field, for example through a group's topic, a text command, or a template whose constants seem to select another output. Only the device knows this."
    remedy: "Inhibit each tag whose commands reach the output."
  commands verified by the reported state: {status: done, proof: *mosquitto}
  a retained, queued or old state never verifies a command: {status: done, proof: &commands [tests/drivers/mqtt/test_mqtt_driver_commands.py]}
  commands to an offline device are rejected: {status: done, proof: *commands}
  message expiry for commands: {status: done, how: "by default, and with `command_expiry`", proof: *mosquitto}
  an explicit ttl is the message expiry: {status: done, proof: [tests/drivers/mqtt/test_mqtt_command_expiry.py]}
  a value that a device already has is verified without a report: {status: exempt, why: "a last message does not show the present state; the outcome is unknown, and `verify: none` avoids that"}
  a burst of commands waits for the broker's window: {status: done, proof: *mosquitto}
  commands expire by default if their loss would go unnoticed:
    status: exempt
    risk: write
    when: "A broker can queue a command for a disconnected device with `sleeps`, or for a tag with `verify: none`. The device executes it when it returns, however late."
    remedy: "Set [`command_expiry`](../../drivers/mqtt/README.md#commands) on the link."
    why: "devices that sleep rely on the broker's queue, and without a read-back nothing would report a lost command"
    proof:
      - tests/drivers/mqtt/test_mqtt_driver_mosquitto.py::test_a_device_that_returns_late_gets_only_commands_without_expiry
  a command that a frozen broker has received expires:
    status: exempt
    risk: write
    when: "A broker that is frozen when a command reaches its machine delivers the command when it resumes, however late."
    remedy: "Have a watchdog restart a broker that does not respond. After an `unknown` outcome, send the value that the output should have."
    why: "the expiry starts when the broker reads the command, and Mosquitto reads it even after the connection was reset"

tools:
  probe and simulate: {status: done, proof: [tests/drivers/mqtt/test_mqtt_tools.py]}
  browsing topics and fields: {status: done, proof: [tests/drivers/mqtt/test_mqtt_browse.py, tests/console/editing/test_browse_page.py]}
  importing the fields of a sample message: {status: done, proof: [tests/console/pages/test_remedies.py]}
  maps for Zigbee2MQTT, Shelly, Tasmota, The Things Stack and ChirpStack: {status: done, how: "written from documentation, not tried with real devices", proof: [tests/pipeline/maps/test_device_maps.py]}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
