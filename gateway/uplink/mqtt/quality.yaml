# Features of the MQTT uplink, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: MQTT 5.0 (OASIS Standard, 07 March 2019) and 3.1.1 (OASIS Standard, 29 October 2014), client
stack: {status: done, how: "custom sans-IO session in wire/, see docs/development/mqtt.md"}

peers:
  mosquitto: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  HiveMQ Community Edition 2025.5: {status: done, proof: [tests/uplink/mqtt/test_hivemq.py]}
  Moquette 0.17: {status: done, proof: [tests/uplink/mqtt/test_moquette.py]}
  Home Assistant 2024.3, and 2026.11 with its statistics: {status: done, proof: [tests/system/publishing/test_home_assistant.py]}
  tinyproxy: {status: done, proof: [tests/uplink/mqtt/test_firewall.py]}
  AWS IoT Core, Azure IoT Hub and Event Grid, EMQX and HiveMQ Cloud: {status: exempt, why: "the tests use scripted brokers that follow their documentation"}

transports:
  tcp: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_mosquitto.py, tests/system/publishing/test_delivery.py]}
  tls with ca and client certificate: {status: done, proof: [tests/system/publishing/test_tls.py]}
  websocket: {status: done, proof: [tests/aio/test_websocket.py, tests/uplink/mqtt/test_firewall.py]}
  websocket with a query or http headers, such as aws signature version 4: {status: todo, kind: not-planned, why: "not implemented"}
  http proxy with basic login: {status: done, proof: [tests/aio/http/test_proxy.py, tests/uplink/mqtt/test_firewall.py]}
  proxy with ntlm, kerberos, socks or tls: {status: todo, kind: not-planned, why: "not implemented"}
  alpn, and its default for aws iot core on port 443: {status: done, proof: [tests/uplink/mqtt/test_firewall.py], how: "with a local TLS server, not with the service itself"}
  unix socket: {status: todo, kind: not-planned, why: "not implemented"}

session:
  both protocol versions: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_packets.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  arbitrary bytes produce events or a protocol error: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_packets.py, tests/kit/mqtt/wire/test_mqtt_session_streams.py]}
  MQTT 3.1.1 if the broker rejects version 5: {status: done, proof: [tests/simulation/gateway/test_mqtt_fallback.py, tests/uplink/mqtt/test_moquette.py]}
  MQTT 5.0 properties and reason codes: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_packets.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  keep alive and an unresponsive broker: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_session.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  round trips after QoS 0 messages (PINGREQ, PINGRESP): {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_session.py, tests/uplink/sparkplug/test_sparkplug_interop.py]}
  resumption: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_resumption.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  resumption in the uplink: {status: exempt, why: "the uplink uses clean sessions, so that the broker queues no old commands; unacknowledged messages are resent as new messages"}
  user name and password file: {status: done, proof: [tests/system/publishing/test_outage.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  enhanced authentication (AUTH): {status: todo, kind: not-planned, why: "not implemented"}
  server redirection: {status: todo, kind: not-planned, why: "the reason is shown, but the gateway does not connect to the other server"}

publishing:
  qos 0 and 1 by rule: {status: done, proof: [tests/uplink/mqtt/test_uplink_rejections.py, tests/system/publishing/test_delivery.py]}
  qos 2: {status: exempt, why: "the session supports it, but rules do not need it: receivers drop duplicates by epoch and number"}
  window within receive maximum: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_publishing.py, tests/uplink/mqtt/test_uplink_flow.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  topic alias: {status: done, proof: [tests/kit/mqtt/wire/test_mqtt_publishing.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  retained status, birth and will: {status: done, proof: [tests/system/test_life.py, tests/kit/mqtt/wire/test_mqtt_mosquitto.py]}
  a value is removed from the journal only after PUBACK: {status: done, proof: [tests/system/publishing/test_delivery.py, tests/uplink/mqtt/test_uplink_flow.py]}
  message expiry for values: {status: todo, kind: not-planned, why: "not implemented"}
  each message arrives once:
    status: exempt
    risk: wrong
    common: "Repeated messages"
    when: "After a lost connection or a crash, an MQTT message can arrive twice. The same applies to [HTTP](#http) and [Kafka](#kafka)."
    remedy: "Have subscribers [drop duplicates](../send/publishing.md#duplicates)."
    proof:
      - tests/system/test_common_limits.py::test_the_example_drops_the_messages_that_a_lost_connection_repeats

slow lines:
  ten minutes at 8 and 20 kbit/s and behind a slow proxy, without a disconnect or a duplicate message: {status: done, proof: [tests/uplink/mqtt/test_slow_links_and_brokers.py, tests/system/publishing/test_slow_lines.py]}
  link bandwidth is estimated from acknowledgements: {status: done, proof: [tests/uplink/mqtt/test_bandwidth.py]}
  a link whose bandwidth drops and whose latency rises is fully used: {status: done, proof: [tests/uplink/mqtt/test_bandwidth.py]}
  an alarm is sent as the next message: {status: done, proof: [tests/uplink/mqtt/test_alarms_first.py]}
  an alarm overtakes data in flight in TCP when a link slows down: {status: exempt, why: "TCP delivers in order; on a second uplink, alarms wait only for the modem (tests/system/test_alarms_on_a_falling_line.py)"}
  new values before the backlog, the latest value under a rate limit, a configurable status interval: {status: done, proof: [tests/pipeline/delivery/test_slow_network_field_cases.py]}
  traffic classes share bandwidth by bytes: {status: done, proof: [tests/pipeline/flow/test_byte_shares.py]}
  rules that send less or pause on a slow link: {status: done, proof: [tests/pipeline/delivery/test_line_state.py, tests/pipeline/delivery/test_throttling.py]}
  monthly or daily data budgets, counted as providers count them: {status: done, proof: [tests/pipeline/delivery/test_budget.py, tests/pipeline/delivery/test_budgets.py, tests/system/publishing/test_slow_lines.py]}
  compressed payloads: {status: done, proof: [tests/uplink/mqtt/test_bandwidth.py]}

cloud brokers:
  aws iot core, azure iot hub, emqx, hivemq as documented: {status: done, proof: [tests/uplink/mqtt/test_presets.py], how: "with scripted brokers, not with the services themselves"}
  azure event grid as documented: {status: done, proof: [tests/uplink/mqtt/test_presets.py], how: "with a scripted broker, not with the service itself"}
  azure event grid login with a token: {status: todo, kind: not-planned, why: "it needs enhanced authentication"}
  azure iot hub topics name the client, and rules share them: {status: done, proof: [tests/uplink/mqtt/test_azure_topics.py]}
  azure iot hub tokens, generated from a device key and renewed: {status: done, proof: [tests/uplink/mqtt/test_presets.py]}
  passwords, keys and certificates are reread for each connection: {status: done, proof: [tests/uplink/mqtt/test_presets.py]}
  commands through azure iot hub: {status: done, proof: [tests/pipeline/translate/test_one_topic.py, tests/system/publishing/test_cloud_services.py, tests/uplink/mqtt/test_method_responses.py], how: "direct methods, with a mock"}
  commands as azure cloud-to-device messages: {status: todo, kind: not-planned, why: "not implemented"}
  commands on one topic, and as thingsboard rpc: {status: done, proof: [tests/pipeline/translate/test_one_topic.py, tests/system/publishing/test_cloud_services.py], how: "with documented messages, not with ThingsBoard itself"}
  thingsboard gateway api: {status: todo, kind: not-planned, why: "not implemented"}
  aws iot shadows and azure device twins: {status: done, proof: [tests/features/shadows/test_clouds.py, tests/system/publishing/test_cloud_services.py], how: "with mocks, not with the services themselves"}
  two gateways with the same client id: {status: done, proof: [tests/uplink/mqtt/test_slow_links_and_brokers.py]}

faults:
  thinning spares the messages that were in flight when an outage began: {status: done, proof: [tests/system/publishing/test_outage.py::test_thinned_buffer_covers_the_outage_and_reports_each_gap]}
  thinning spares them after a restart too:
    status: exempt
    risk: wrong
    when: "With `full: thin`, if the gateway restarts or reloads the uplink during an outage, a value that was sent but not acknowledged when the outage began can arrive and still be counted as `missing`."
    remedy: "Treat the first count of such an outage as an upper limit."
  a backlog with retain drains within the limit of aws iot core: {status: done, proof: [tests/uplink/mqtt/test_retain_pacing.py], how: "with a model of its quota"}
  the newest value is retained at aws iot core after a crash: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_a_paced_value_is_retained_after_a_crash]}
  "killed broker, broken network path: no loss, duplicates counted": {status: done, proof: [tests/system/publishing/test_delivery.py]}
  reconnect with backoff: {status: done, proof: [tests/aio/test_endpoint.py, tests/system/publishing/test_outage.py]}
  a rejected or oversized message stays on disk and is retried: {status: done, proof: [tests/uplink/mqtt/test_rejected_messages.py, tests/system/publishing/test_rejected.py]}
  a forbidden topic or subscription delays others only while the cause of a disconnect is being identified: {status: done, proof: [tests/uplink/mqtt/test_rejected_messages.py, tests/uplink/mqtt/test_hang_ups.py]}
  allowed topics are still published while that cause is being identified: {status: todo, kind: defect, why: "they pause for about two connections for each forbidden topic"}
  a raised packet limit applies without a new connection: {status: exempt, why: "MQTT 5 announces the limit only in CONNACK"}
  rejected documents are retried automatically: {status: todo, kind: not-planned, why: "they are dead-lettered in their own queue until an operator runs `gateway documents retry`"}
  rejected messages of a removed uplink can be sent through another uplink: {status: done, proof: [tests/pipeline/delivery/test_rejected_transfer.py]}
  retained values of messages are restored unless the broker is known to have them: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_a_retained_message_is_restored_unless_the_broker_is_known_to_have_it]}
  retained messages that cannot be restored are a listed loss: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_retained_messages_that_cannot_be_restored_are_a_listed_loss]}
  every loss of retained messages is noticed:
    status: exempt
    risk: lost
    when: "If a broker loses its retained messages, the topic of a record, or of a tag whose last message came before the gateway's start, stays empty until its next value. That is listed as a loss, if the gateway may read its status topic. A loss without a reconnect is not noticed. With `format: raw`, a restored message has no mark."
    remedy: "Turn on the broker's persistence. Do not set `retain` if subscribers act on each message."
    why: "MQTT reports no such loss, and a broker may hide a topic without rejecting the subscription"
  rejected messages are resent to a corrected topic: {status: todo, kind: not-planned, why: "they keep their topic until an operator runs `gateway uplinks resend --to`"}
  a record that cannot be encoded is skipped and counted: {status: done, proof: [tests/uplink/mqtt/test_uplink_errors.py]}
  rejected credentials are logged once, and reading continues: {status: done, proof: [tests/system/publishing/test_outage.py]}
  acknowledgements that are late, in bursts or missing: {status: done, proof: [tests/uplink/mqtt/test_slow_links_and_brokers.py]}
  a broker that drops messages above a rate limit: {status: done, proof: [tests/uplink/mqtt/test_slow_links_and_brokers.py]}
  links with 8 kbit/s or more, and seconds of latency: {status: done, proof: [tests/uplink/mqtt/test_slow_links_and_brokers.py]}
  a broker that closes the connection because of one message: {status: done, proof: [tests/uplink/mqtt/test_slow_links_and_brokers.py]}
  a line that fails every second is not blamed on a message: {status: todo, kind: defect, why: "if three connections in a row end while the same message is in flight, it is reported as rejected. It stays on disk, and is retried"}
  an exhausted quota, no retained messages, no qos 1: {status: done, proof: [tests/uplink/mqtt/test_slow_links_and_brokers.py]}
  messages that a broker drops silently are detected:
    status: exempt
    risk: lost
    when: "With QoS 0 or MQTT 3.1.1, a broker can drop messages on a forbidden topic silently. They count as delivered."
    remedy: "Use MQTT 5 with QoS 1."

commands:
  retained commands are rejected: {status: done, proof: [tests/system/test_commands_end_to_end.py]}
  a limited number of responses is queued for the broker: {status: done, proof: [tests/uplink/mqtt/test_uplink_rejections.py]}
  MQTT 5.0 response topic and correlation data: {status: todo, kind: not-planned, why: "responses go to the rule's `reply` topic"}
  a command that a stalled connection may have held expires:
    status: done
    proof: [tests/kit/mqtt/wire/test_mqtt_stalls.py, tests/kit/mqtt/wire/test_mqtt_backlogs.py, tests/simulation/gateway/test_held_commands.py, tests/system/cuts/test_held_command.py]
  a burst of commands does not wait in the broker: {status: done, how: "with MQTT 5", proof: [tests/uplink/mqtt/test_command_bursts.py]}
  commands that are queued at a stop get a final response: {status: done, proof: [tests/runtime/test_commands_at_a_stop.py]}
  a reload during a burst lets no command expire: {status: todo, kind: defect, why: "on a busy machine, 65 of 400 commands expired although their link was back; the cause is unknown"}
  scans continue during a burst of commands: {status: done, proof: [tests/uplink/mqtt/test_command_turns.py]}
  no scan pauses for over 0.1 s during thousands of commands: {status: todo, kind: defect, why: "while 3,000 commands wait, a garbage collection can delay a scan by 0.16 s"}
  a slow, lossy or full line is no stall: {status: done, how: "unless repeated losses silence it for over 10 s, which looks like a frozen broker", proof: [tests/uplink/mqtt/test_fresh_commands.py]}
  fresh commands run at once after an outage, also beside a steady sender: {status: todo, kind: defect, why: "without a pause of half a second, the end of the backlog is not recognised, and commands expire for as long again as the outage lasted"}
  a command that is delayed without a silence expires:
    status: exempt
    risk: write
    when: "A command is executed late if it was delayed before it reached the gateway's connection, or while the broker still responded, as in a backlog that takes longer to deliver than the silence before it. With a `budget`, a stall also goes unnoticed while the gateway awaits no response, for up to `keep_alive`."
    remedy: "Add [`rule: {ttl: 5s}`](../send/commands.md#age) to the command rule, and have the sender put its time in each command, as `t`."
    proof:
      - tests/system/test_commands_end_to_end.py::test_age_is_verified_if_the_rule_requires_it
  a fresh command is accepted as soon as a cut has ended:
    status: exempt
    why: "until TCP has repeated the gateway's pings, nothing but its `t` tells it from a held command; it is `expired`"

conformance:
  "all laws of the uplink conformance suite": {status: done, proof: [tests/uplink/conformance/test_broker_laws.py::test_mqtt]}
