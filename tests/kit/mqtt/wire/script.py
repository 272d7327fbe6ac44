"""A session with a scripted server as its peer: feed packets in, get packets and events out."""

from __future__ import annotations

from typing import Any

from gateway.core.errors import RemoteProtocolError
from gateway.kit.mqtt.wire.decode import decode
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.events import Acknowledged, Event
from gateway.kit.mqtt.wire.fields import Reader
from gateway.kit.mqtt.wire.packets import Acknowledgement, Connack, Connect, Packet
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import PacketType, Version

S = 1_000_000_000


def packets_in(stream: bytes, version: Version) -> list[Packet]:
    """Decode a byte stream of complete packets."""
    decoded, reader = [], Reader(stream, where="stream")
    while reader.remaining():
        first, length = reader.uint(1, "first"), reader.varint("length")
        decoded.append(decode(first, reader.read_bytes(length, "body"), version))
    return decoded


class Script:
    """A client session, driven from the server's side."""

    def __init__(self, version: Version = Version.V5, **settings: Any) -> None:
        options: dict[str, Any] = {"client_id": "gw", "version": version, "session_expiry_s": 3600} | settings
        if version is Version.V311:
            options["session_expiry_s"] = 0
        self.version = version
        self.session = ClientSession(Settings(**options))
        self.now_ns = 0

    def out(self) -> list[Packet]:
        """Return the packets that the session sends now."""
        return packets_in(b"".join(self.session.to_send(self.now_ns)), self.version)

    def drain(self) -> list[Event]:
        """Tell the session that its output has been written, and return its events."""
        return self.session.sent(self.now_ns)

    def receive(self, *packets: Packet) -> list[Event]:
        """Feed packets from the server to the session in one chunk, and return its events."""
        return self.session.receive(b"".join(encode(p, self.version) for p in packets), self.now_ns)

    def connect(self, properties: Properties = NONE, *, session_present: bool = False) -> Connect:
        """Open a connection, and return the CONNECT that the server received."""
        self.session.connect(self.now_ns)
        (connect,) = self.out()
        assert isinstance(connect, Connect)
        self.events = self.receive(Connack(session_present=session_present, reason=0, properties=properties))
        return connect

    def publish(
        self, token: object, *, qos: int = 1, topic: bytes = b"t", payload: bytes = b"", **more: Any
    ) -> bool:
        """Publish with defaults."""
        return self.session.publish(topic, payload, **({"qos": qos, "retain": False, "token": token} | more))

    def lose(self) -> list[Event]:
        """Report the loss of the connection, and return the session's events."""
        return self.session.lost(self.now_ns)


def ack(packet_id: int, packet_type: PacketType = PacketType.PUBACK, reason: int = 0) -> Acknowledgement:
    """Return an acknowledgement packet, by default a PUBACK."""
    return Acknowledgement(type=packet_type, packet_id=packet_id, reason=reason)


def flat(events: list[Event]) -> list[object]:
    """Expand acknowledgements to one entry per token, so that differently batched events compare equal."""
    result: list[object] = []
    for event in events:
        result += [("done", token) for token in event.tokens] if isinstance(event, Acknowledged) else [event]
    return result


def feed(session: ClientSession, stream: bytes, sizes: list[int]) -> tuple[list[Event], str]:
    """Feed a stream in chunks of these sizes, in rotation. Return the events and any protocol error text."""
    events: list[Event] = []
    position, index = 0, 0
    while position < len(stream):
        size = sizes[index % len(sizes)]
        index += 1
        try:
            events += session.receive(stream[position : position + size], 0)
        except RemoteProtocolError as error:
            return events + session.lost(0), str(error)
        position += size
    return events, ""
