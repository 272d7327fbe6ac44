"""Produces an edge node's birth, death and data messages from the gateway's state and records."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, cast

from gateway.core.batch import Batch, BatchCause, columns_of
from gateway.core.clock import Clock
from gateway.core.health.accounting import RecordCounts
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, NOT_YET_READ, STALE, SUBSTITUTED
from gateway.kit.sparkplug.wire.columns import BirthRow
from gateway.kit.sparkplug.wire.node import EdgeNode, Outgoing
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Position
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.uplink.sparkplug.deferred import DeferredBatches
from gateway.uplink.sparkplug.newest import NewestPublished
from gateway.uplink.sparkplug.plant import STOP_REASON, Plant

_OVERHEAD_BYTES: Final = 32  # overhead per message besides topic and metrics: headers, timestamp, seq

_SAME_TIME_NS: Final = 1_000_000  # the resolution of a timestamp
_MORE = 0x80


def metric_bytes_max(topic: bytes, packet_bytes_max: int) -> int:
    """Return how many bytes of metrics fit in one message."""
    return packet_bytes_max - len(topic) - _OVERHEAD_BYTES


class MetricPublisher:
    """Produces an edge node's messages.

    Each has a sequence number, so the caller must send all of them in order, even if producing a later one
    fails.
    """

    def __init__(
        self, *, node: EdgeNode, plant: Plant, clock: Clock, counts: Callable[[str], RecordCounts]
    ) -> None:
        self._node = node
        self._plant = plant
        self._clock = clock
        self.forbidden: Final[set[str]] = set()  # devices whose topics the broker rejects; they get no DBIRTH
        self.too_large: Final[list[str]] = []  # why `record` left out metrics; the caller clears it
        self._newest: Final = NewestPublished()
        # Devices whose last message was DDEATH, on any connection, with the journal's position at that time.
        self.dead: Final[dict[str, Position]] = {}
        # dead before the restart, and without a response since
        self._awaiting_response: Final[set[str]] = set()
        self.deferred: Final = DeferredBatches(counts)
        self._unpublished: set[str] = set()
        self._has_sent_data = False

    @property
    def needs_rebirth(self) -> bool:
        """Whether a rebirth is needed once the backlog has been sent. See `NewestPublished`."""
        return self._newest.needs_rebirth

    def restore(self, dead: dict[str, Position]) -> None:
        """Set the devices that were dead before the restart. They stay dead until they respond."""
        self.dead.update(dead)
        self._awaiting_response.update(dead)

    def set_unpublished(self, tags: set[str]) -> None:
        """Set the metrics that only a backlog needs. Nothing updates them, so their births have no value."""
        if tags != self._unpublished:
            self._unpublished = tags
            self._node.renew()

    def births(self) -> Iterator[Outgoing]:
        """Return the birth messages, like `EdgeNode.births`. Dead devices are omitted until they recover."""
        self._newest.clear()
        now_ns = self._clock.monotonic_ns()
        devices = set(self._node.devices)
        for device in [
            device for device in self.dead if device not in devices or not self._is_unreachable(device)
        ]:
            del self.dead[device]
        self.deferred.release_unpublished(devices)
        return self._node.births(
            self._birth_values,
            now_ns=now_ns,
            now_ms=self._now_ms(),
            about=self._plant.node_metrics(),
            dead=self.dead.keys() | self.forbidden if self.forbidden else self.dead,
        )

    def changes(self, feed: DeliveryQueue) -> Iterator[Outgoing]:
        """Yield DBIRTH and DDEATH for devices whose state changed. DDEATH waits until the backlog is sent."""
        overflowing = self.deferred.fullest() if self.deferred.is_full else None
        is_behind = feed.is_behind
        unsent: set[str] | None = None
        for device in self._node.devices:
            if device in self.forbidden:
                continue
            is_gone = self._is_unreachable(device)
            if not self._node.is_device_alive(device):
                if is_gone and device != overflowing:
                    continue
                yield self._device_birth(device)
            if not self.deferred.release(device) and is_gone and not is_behind:
                if unsent is None:
                    unsent = self._devices_with_unsent_readings(feed)
                if device in unsent:
                    continue  # after DDEATH, its last readings would wait until it returns
                self.dead[device] = self._plant.position()
                yield self._node.device_death(device, now_ms=self._now_ms())

    def _devices_with_unsent_readings(self, feed: DeliveryQueue) -> set[str]:
        return {
            batch.layout.device
            for outbox in feed.outboxes()
            for batch in outbox.live_batches()
            if _has_reading(batch) and not self._plant.is_calculated(batch.layout)
        }

    def node_data(self) -> Outgoing | None:
        """Return an NDATA message with the node's changed metrics, or None."""
        return self._node.about(self._plant.node_metrics(), now_ms=self._now_ms())

    def stop_notice(self) -> Outgoing | None:
        """Return an NDATA message if a failure stops the gateway, because NDEATH may contain only bdSeq."""
        reason = self._plant.node_metrics().get(STOP_REASON) if self._node.is_alive else None
        return self._node.about({STOP_REASON: reason}, now_ms=self._now_ms()) if reason else None

    def defer(self, entry: DeliveryEntry) -> bool:
        """Queue a record of a dead device for its next DBIRTH. Return whether it was queued."""
        if not self._must_wait(entry) or self.deferred.is_full or _is_all_bad(entry.batch):
            return False
        self.deferred.add(entry)
        return True

    def needs_birth(self, device: str) -> bool:
        """Return whether a device is published, but has no current DBIRTH."""
        return not self._node.is_device_alive(device) and bool(self._node.data_topic(device))

    def undefined_rows(self, batch: Batch) -> list[int]:
        """Return the rows that must be set aside, because the births do not define their metrics."""
        rows = self._node.undefined_rows(batch)
        if rows and not self._node.is_device_alive(batch.layout.device) and _is_all_lost(batch):
            return []  # it has no values, and `record` skips it
        return rows

    def _must_wait(self, entry: DeliveryEntry) -> bool:
        """Return whether a record belongs to a dead device and does not show that the
        device has recovered.
        """
        batch, device = entry.batch, entry.batch.layout.device
        if not self.needs_birth(device):
            return False
        return self._is_unreachable(device) and (
            self._plant.is_calculated(batch.layout)
            or not _has_reading(batch)
            or (device in self.dead and entry.position <= self.dead[device])
        )

    def _is_unreachable(self, device: str) -> bool:
        if device in self._awaiting_response:  # a driver needs some failed attempts to report it offline
            if not self._plant.has_responded(device):
                return True
            self._awaiting_response.discard(device)
        # A connection that opens is no proof that a dead device is back.
        return self._plant.is_unreachable(device) or (
            device in self.dead and not self._plant.has_responded(device)
        )

    def check_size(self, entry: DeliveryEntry, packet_bytes_max: int) -> str:
        """Return why a metric of a past record is too large for the broker, or an empty string."""
        topic = self._node.data_topic(entry.batch.layout.device)
        if not topic:
            return ""
        limit = metric_bytes_max(topic, packet_bytes_max)
        size = max(map(len, parts(self._node.metrics(entry.batch, historical=True), limit)), default=0)
        return _too_large(size, limit) if size > limit else ""

    def record(
        self, entry: DeliveryEntry, packet_bytes_max: int, *, is_past: bool = False
    ) -> Iterator[Outgoing]:
        """Yield the messages of a record that was not deferred; none if it has no metrics any more."""
        batch, device = entry.batch, entry.batch.layout.device
        if not self._node.is_device_alive(device):
            if not self._node.data_topic(device) or _is_all_lost(batch):
                return  # not a device of this node, or DDEATH already reported the loss
            if _is_all_bad(batch) and self._must_wait(entry):
                return
            yield self._device_birth(device)
        self._has_sent_data = True
        is_deferred = entry.outbox is cast("object", self.deferred)
        is_old = (
            is_past or is_deferred or self._newest.is_historical(entry) or batch.cause is BatchCause.HISTORY
        )
        yield from self._data(entry, packet_bytes_max, historical=is_old)

    def is_in_birth(self, entry: DeliveryEntry) -> bool:
        """Return whether a record is a first reading that the DBIRTH had, with the same times."""
        batch = entry.batch
        if self._has_sent_data or self._unpublished or not self._node.is_device_alive(batch.layout.device):
            return False
        if not self._newest.is_historical(entry):
            return False
        current = {row.column: row for row in self._plant.current_values(batch.layout)}
        return all(
            (row := current[column]).value == value
            and row.quality == item_at(batch.quality, index)
            and row.source_time_ns == item_at(batch.source_time_ns, index)
            and abs(row.received_ns - batch.time_ns()) < _SAME_TIME_NS
            for index, (column, value) in enumerate(zip(columns_of(batch), batch.values, strict=True))
        )

    def _data(self, entry: DeliveryEntry, packet_bytes_max: int, *, historical: bool) -> Iterator[Outgoing]:
        """Yield the DDATA of a record, after a DBIRTH if one of its values needs another datatype."""
        batch, device = entry.batch, entry.batch.layout.device
        topic = self._node.data_topic(device)
        metrics = self._node.metrics(batch, historical=historical, may_retype=True)
        if self._node.is_retyped(device):
            yield self._device_birth(device)
            metrics = self._node.metrics(batch, historical=historical or self._newest.is_historical(entry))
        limit = metric_bytes_max(topic, packet_bytes_max)
        for part in (metrics,) if len(metrics) <= limit else parts(metrics, limit):
            if len(part) > limit:
                self.too_large.append(_too_large(len(part), limit))
            elif part:
                yield self._node.data(device, part, now_ms=self._now_ms())

    def _device_birth(self, device: str) -> Outgoing:
        self.dead.pop(device, None)
        return self._node.device_birth(device, self._birth_values, now_ms=self._now_ms())

    def _birth_values(self, layout: Layout) -> Iterable[BirthRow]:
        self._newest.record_birth(layout.device, self._plant.position())
        rows = self._plant.current_values(layout)
        if not self._unpublished:
            return rows
        return [
            BirthRow(row.column, None, BAD | NOT_YET_READ, self._clock.wall_ns(), None, row.time_quality)
            if layout.points[row.column].name in self._unpublished
            else row
            for row in rows
        ]

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000


def _too_large(size_bytes: int, limit_bytes: int) -> str:
    return f"payload too large: found {size_bytes} bytes, the broker's limit is {limit_bytes}"


def _has_reading(batch: Batch) -> bool:
    """Return whether a batch has a value that the device has just delivered."""
    return any(not quality & (BAD | STALE | SUBSTITUTED) for quality in batch.quality_column())


def _is_all_bad(batch: Batch) -> bool:
    return all(quality & BAD for quality in batch.quality_column())


def _is_all_lost(batch: Batch) -> bool:
    """Return whether every value in a batch is bad because communication was lost."""
    lost = BAD | COMM_LOST
    return all(quality & lost == lost for quality in batch.quality_column())


def parts(metrics: bytes, bytes_max: int) -> Iterator[bytes]:
    """Split metrics encoded by `MetricColumns` into chunks of at most `bytes_max` bytes, in order.

    A single metric above the limit becomes an oversized chunk of its own.
    """
    start = end = 0
    while end < len(metrics):
        stop = _metric_end(metrics, end)
        if stop - start > bytes_max and end > start:
            yield metrics[start:end]
            start = end
        end = stop
    if end > start:
        yield metrics[start:end]


def _metric_end(data: bytes, start: int) -> int:
    """Return the end offset of the metric at `start`: a one-byte tag, a varint length and the content."""
    at, length, shift = start + 1, 0, 0
    while data[at] & _MORE:
        length |= (data[at] & 0x7F) << shift
        shift += 7
        at += 1
    return at + 1 + (length | data[at] << shift)
