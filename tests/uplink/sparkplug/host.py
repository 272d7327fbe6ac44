"""A host application: an independent MQTT client in front of `host.js`, built on `sparkplug-payload`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec

from tests.kit.mqtt.wire.pump import Paho
from tests.support.peers import mosquitto
from tests.uplink.sparkplug.node_peer import NodePeer, node_peer

T_MS: Final = 1_700_000_000_000


class Host:
    """A Sparkplug host application that passes each received message to `host.js`."""

    def __init__(self, port: int, program: NodePeer) -> None:
        self.mqtt = Paho(port, "host")
        self.mqtt.subscribe("spBv1.0/#", 1)
        self._program = program
        self.decoded: list[dict[str, Any]] = []

    def receive_until(self, last: str) -> list[dict[str, Any]]:
        """Wait for the next message of type `last`, and return all messages decoded until then."""
        start, fed = len(self.decoded), 0

        def arrived() -> bool:
            nonlocal fed
            for message in self.mqtt.messages[fed:]:
                fed += 1
                if not message.topic.startswith("spBv1.0/STATE/"):
                    self.decoded.append(
                        self._program.send_request(f"{message.topic} {message.payload.hex()}")
                    )
            return any(decoded["kind"] == last for decoded in self.decoded[start:])

        self.mqtt.until(arrived)
        self.mqtt.messages.clear()
        return self.decoded[start:]

    def state(self, *, online: bool, timestamp: int) -> None:
        payload = msgspec.json.encode({"online": online, "timestamp": timestamp})
        self.mqtt.publish("spBv1.0/STATE/h1", payload, qos=1, retain=True)

    def rebirth(self, program: NodePeer) -> None:
        metric = {"name": "Node Control/Rebirth", "type": "Boolean", "value": True}
        data = program.request(op="encode", payload={"timestamp": T_MS, "metrics": [metric]})
        self.mqtt.publish("spBv1.0/north/NCMD/gw1", bytes.fromhex(data))

    @property
    def faults(self) -> list[str]:
        return [error for decoded in self.decoded for error in decoded["faults"]]


@contextmanager
def running_host(folder: Path) -> Iterator[tuple[int, Host, NodePeer]]:
    """Start a broker and a host, and yield the broker's port, the host and the codec."""
    with mosquitto(folder) as broker, node_peer("host.js") as program, node_peer("peer.js") as codec:
        host = Host(broker.port, program)
        try:
            yield broker.port, host, codec
        finally:
            host.mqtt.close()
