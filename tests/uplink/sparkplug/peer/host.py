"""A primary host built on `pysparkplug`, which runs in a separate environment.

    python host.py PORT HOST

It responds to each input line with a line of JSON. `heard` returns the type, device and metrics of each
message so far, and `set NODE DEVICE METRIC VALUE` sends a command.
"""

from __future__ import annotations

import json
import sys
import threading
from typing import Any

import pysparkplug as spb

GROUP = "north"


def state(host: str, *, online: bool, timestamp: int) -> spb.Message:
    topic = spb.Topic(message_type=spb.MessageType.STATE, sparkplug_host_id=host)
    payload = spb.State(timestamp=timestamp, online=online)
    return spb.Message(topic=topic, payload=payload, qos=spb.QoS.AT_LEAST_ONCE, retain=True)


def main(port: int, host: str) -> None:
    received: list[tuple[str, str | None, dict[str, Any]]] = []

    def on_message(_client: spb.Client, message: spb.Message) -> None:
        if message.topic.message_type is not spb.MessageType.STATE:
            metrics = {item.name: item.value for item in getattr(message.payload, "metrics", ())}
            received.append((str(message.topic.message_type), message.topic.device_id, metrics))

    client = spb.Client(client_id=host)
    client._client.suppress_exceptions = True  # data before its node's birth raises
    client.subscribe(spb.Topic(group_id=GROUP, message_type="#"), spb.QoS.AT_LEAST_ONCE, on_message)
    # The will is created before connecting, so its timestamp is earlier than the birth's.
    now_ms = spb.get_current_timestamp()
    client.set_will(state(host, online=False, timestamp=now_ms - 1))
    connected = threading.Event()
    client.connect("127.0.0.1", port=port, callback=lambda _client: connected.set())
    connected.wait()
    client.publish(state(host, online=True, timestamp=now_ms))
    for line in sys.stdin:
        command, *rest = line.split()
        if command == "set":
            node, device, metric, value = rest
            topic = spb.Topic(
                group_id=GROUP, message_type=spb.MessageType.DCMD, edge_node_id=node, device_id=device
            )
            setpoint = spb.Metric(
                timestamp=spb.get_current_timestamp(),
                name=metric,
                datatype=spb.DataType.UINT16,
                value=int(value),
            )
            payload = spb.DCmd(timestamp=spb.get_current_timestamp(), metrics=(setpoint,))
            client.publish(spb.Message(topic=topic, payload=payload, qos=spb.QoS.AT_MOST_ONCE, retain=False))
        print(json.dumps(received if command == "heard" else None), flush=True)


main(int(sys.argv[1]), sys.argv[2])
