"""What an edge node says of the gateway: births, deaths, and the messages of a record."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from gateway.core.batch import Batch, Cause
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST
from gateway.flow.outbox import Entry
from gateway.uplink.set_aside import SetAside
from gateway.uplink.sparkplug.newest import NewestPublished
from gateway.uplink.sparkplug.plant import Plant
from gateway.uplink.sparkplug.wire.columns import BirthRow
from gateway.uplink.sparkplug.wire.node import EdgeNode, Outgoing
from gateway.uplink.sparkplug.wire.parts import parts

_AROUND_BYTES: Final = 32  # of a message beside its topic and its metrics: headers, timestamp, seq


def room(topic: bytes, packet_bytes_max: int) -> int:
    """How many bytes of metrics fit in one message."""
    return packet_bytes_max - len(topic) - _AROUND_BYTES


class MetricPublisher:
    """Every message it gives has a number: send it, in order, also where the next one cannot be made."""

    def __init__(self, *, node: EdgeNode, plant: Plant, clock: Clock, set_aside: SetAside) -> None:
        self._node = node
        self._plant = plant
        self._clock = clock
        self._set_aside = set_aside
        self._newest: Final = NewestPublished()

    @property
    def owes_births(self) -> bool:
        """Whether births are wanted once the backlog is through: see `NewestPublished`."""
        return self._newest.owes_births

    def births(self) -> Iterator[Outgoing]:
        """As `EdgeNode.births`."""
        self._newest.clear()
        now_ns = self._clock.monotonic_ns()
        return self._node.births(self._known, now_ns=now_ns, now_ms=self._now_ms(), about=self._plant.about())

    def changes(self, *, is_behind: bool) -> Iterator[Outgoing]:
        """Births and deaths of single devices. None dies while something of before is still to be sent."""
        for device in self._node.devices:
            is_alive = self._node.is_device_alive(device)
            if self._plant.is_gone(device) != is_alive:
                continue
            if not is_alive:
                yield self._device_birth(device)
            elif not is_behind:
                yield self._node.device_death(device, now_ms=self._now_ms())

    def about(self) -> Outgoing | None:
        """What is new about the node itself."""
        return self._node.about(self._plant.about(), now_ms=self._now_ms())

    def record(self, entry: Entry, packet_bytes_max: int) -> Iterator[Outgoing]:
        """What a record says; nothing where none of its points is a metric any more."""
        batch, device = entry.batch, entry.batch.layout.device
        topic = self._node.data_topic(device)
        if not self._node.is_device_alive(device):
            if not topic or _is_all_lost(batch):
                return  # no device of ours, or what its death said
            yield self._device_birth(device)
        is_old = self._newest.is_historical(entry) or batch.cause is Cause.HISTORY
        metrics = self._node.metrics(batch, historical=is_old)
        limit = room(topic, packet_bytes_max)
        for part in (metrics,) if len(metrics) <= limit else parts(metrics, limit):
            if len(part) > limit:
                reason = f"payload too large: found {len(part)} bytes, the broker takes {limit}"
                self._set_aside.refused(entry, reason)
            elif part:
                yield self._node.data(device, part, now_ms=self._now_ms())

    def _device_birth(self, device: str) -> Outgoing:
        return self._node.device_birth(device, self._known, now_ms=self._now_ms())

    def _known(self, layout: Layout) -> Iterable[BirthRow]:
        self._newest.born(layout.device, self._plant.position())
        return self._plant.known(layout)

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000


def _is_all_lost(batch: Batch) -> bool:
    """Whether it says of every value that the device cannot be reached."""
    lost = BAD | COMM_LOST
    return all(quality & lost == lost for quality in batch.quality_column())
