"""An edge node with two devices in virtual time, and the messages that hosts send to it."""

from __future__ import annotations

from collections.abc import Iterable
from zlib import crc32

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.kit.sparkplug.wire.catalogue import ALIASES
from gateway.kit.sparkplug.wire.columns import BirthRow
from gateway.kit.sparkplug.wire.node import (
    EdgeNode,
    Outgoing,
)
from gateway.kit.sparkplug.wire.payload import (
    Metric,
    Payload,
    decode_payload,
    encode_payload,
)
from gateway.kit.sparkplug.wire.topics import Address

S = 1_000_000_000
START_NS = 100 * S  # monotonic
START_MS = 1_700_000_000_000
NCMD = "spBv1.0/north/NCMD/gw1"
DCMD = "spBv1.0/north/DCMD/gw1/"
STATE = "spBv1.0/STATE/h1"
SPEED, RUNNING, HOURS, NAME, RAW = (
    crc32(name) % ALIASES
    for name in (b"pump/speed", b"pump/running", b"pump/hours", b"valve/name", b"valve/raw")
)


def layout(device: str, scan: str, *points: tuple[str, ValueType]) -> Layout:
    created = [Point(device=device, tag=tag, type=kind) for tag, kind in points]
    return Layout(device=device, scan=scan, points=created)


PUMP_FAST = layout("pump", "fast", ("speed", ValueType.FLOAT), ("running", ValueType.BOOL))
PUMP_SLOW = layout("pump", "slow", ("hours", ValueType.INT))
VALVE = layout("valve", "fast", ("name", ValueType.STRING), ("raw", ValueType.BYTES))
LAYOUTS = {PUMP_FAST: (0, 1), PUMP_SLOW: (0,), VALVE: (0, 1)}
VALUES = {PUMP_FAST: (1.5, True), PUMP_SLOW: (7,), VALVE: ("v1", b"\x01")}


def birth_rows(of: Layout) -> Iterable[BirthRow]:
    return [BirthRow(column, value, 0, START_MS * 10**6) for column, value in enumerate(VALUES[of])]


class NodeRig:
    """An edge node with a virtual clock, and a record of everything that it sent."""

    def __init__(self, *, primary_host: str | None = None) -> None:
        self.node = EdgeNode(Address("north", "gw1"), primary_host=primary_host, layouts=LAYOUTS)
        self.now_ns = START_NS
        self.sent: list[tuple[str, Payload]] = []

    @property
    def now_ms(self) -> int:
        return START_MS + (self.now_ns - START_NS) // 10**6

    def connect(self, bd_seq: int = 0) -> Payload:
        """Start a connection and complete the subscription. Return the will."""
        topic, will = self.node.start_session(bd_seq, self.now_ms)
        assert topic == b"spBv1.0/north/NDEATH/gw1"
        self.node.on_subscribed()
        return decode_payload(will)

    def publish_births(self) -> list[tuple[str, Payload]]:
        return self.record(*self.node.births(birth_rows, now_ns=self.now_ns, now_ms=self.now_ms))

    def record(self, *outgoing: Outgoing | None) -> list[tuple[str, Payload]]:
        decoded = [(topic.decode(), decode_payload(data)) for topic, data in filter(None, outgoing)]
        self.sent += decoded
        return decoded

    def data(self, of: Layout = PUMP_FAST, *, historical: bool = False) -> list[tuple[str, Payload]]:
        batch = Batch(layout=of, values=VALUES[of], received_ns=START_MS * 10**6)
        metrics = self.node.metrics(batch, historical=historical)
        return self.record(self.node.data(of.device, metrics, now_ms=self.now_ms))

    def receive(self, topic: str, payload: bytes, *, retained: bool = False) -> list[object]:
        return list(self.node.receive(topic, payload, retained=retained, now_ns=self.now_ns))

    def state(self, online: object, timestamp: object = START_MS) -> list[object]:
        payload = msgspec.json.encode({"online": online, "timestamp": timestamp})
        return self.receive(STATE, payload, retained=True)

    def wait(self, ns: int) -> bool:
        """Advance the clock by `ns`, and return whether births are due."""
        self.now_ns += ns
        self.node.on_deadline(self.now_ns)
        return self.node.births_due


def command(*metrics: Metric, timestamp: int | None = START_MS) -> bytes:
    return encode_payload(Payload(timestamp=timestamp, metrics=list(metrics)))


REBIRTH = command(Metric(name="Node Control/Rebirth", datatype=11, boolean_value=True))
