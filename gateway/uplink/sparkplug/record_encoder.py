"""Selects the next record for a Sparkplug uplink, and encodes, defers or stores it."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, TypeAlias

from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.health.accounting import DropReason
from gateway.kit.sparkplug.wire.node import EdgeNode, Outgoing
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.rejected import RejectedStore, Rejection, RejectionScope
from gateway.pipeline.flow.reporting.batch_rows import select_rows
from gateway.pipeline.flow.uplink import Counters
from gateway.uplink.mqtt.hangups import HANG_UP
from gateway.uplink.sparkplug.hosts import Hosts
from gateway.uplink.sparkplug.metric_publisher import MetricPublisher
from gateway.uplink.sparkplug.rejections import RejectedRecords
from gateway.uplink.sparkplug.unconfirmed import UnconfirmedDeliveries
from gateway.uplink.sparkplug.undefined import PartlySent, undefined_values
from gateway.uplink.undeliverable import UndeliverableRecords

MessageQueue: TypeAlias = deque[
    tuple[Outgoing, DeliveryEntry | None]
]  # only a record's last message has its entry


class RecordEncoder:
    """Fills a message queue from deferred records, the journal and the store of rejected records."""

    def __init__(
        self,
        *,
        name: str,
        node: EdgeNode,
        publisher: MetricPublisher,
        feed: DeliveryQueue,
        held: UnconfirmedDeliveries,
        hosts: Hosts | None,
        clock: Clock,
        refused: RejectedStore | None,
        counters: Counters,
        out: MessageQueue,
        unconfirmed: deque[DeliveryEntry],
        packet_max: Callable[[], int],
        wake: Callable[[], None],
    ) -> None:
        """`packet_max()` returns the broker's packet size limit. `wake()` schedules another send."""
        self._node: Final = node
        self._publisher: Final = publisher
        self._feed: Final = feed
        self._held: Final = held
        self._hosts: Final = hosts
        self._clock: Final = clock
        self._rejected: Final = None if refused is None else RejectedRecords(refused)
        self._counters: Final = counters
        self._out: Final = out
        self._unconfirmed: Final = unconfirmed
        self._packet_max: Final = packet_max
        self._wake: Final = wake
        self._undeliverable: Final = UndeliverableRecords(name, counters)
        self._is_rejected_first = False  # previously rejected records and new ones alternate

    def encode_next(self) -> bool:
        """Append the next record's messages to the queue. Return False if there is nothing to send now."""
        if not self._node.is_alive:
            return False
        rejected = self._rejected if self._rejected is not None and self._rejected.store.topics else None
        entry = self._publisher.deferred.take(self._publisher.needs_birth) or (
            self._feed.take() if rejected is None else self._take_alternately(rejected)
        )
        if entry is None and self._hosts is not None and not (rejected and rejected.store.is_full):
            entry = self._hosts.take()
        if entry is None:
            if self._publisher.needs_rebirth and not self._feed.is_behind:
                self._node.renew()
                self._wake()
            return False
        if self._hosts is not None:
            self._hosts.count(entry)
        self._encode(entry, rejected)
        return True

    def encode_pending(self) -> None:
        """Encode the live records in memory while their metrics are defined, unless there is a backlog."""
        if not (self._node.is_alive and self._feed.is_online) or self._feed.is_behind:
            return
        while (entry := self._feed.take()) is not None:
            if self._publisher.undefined_rows(entry.batch):  # it may need the new definitions
                self._feed.send_again([entry])
                return
            self._encode(entry, self._rejected)

    def _encode(self, entry: DeliveryEntry, rejected: RejectedRecords | None) -> None:
        """Queue, defer or store a record. `rejected` may be None if the store is empty."""
        is_past = rejected is not None and rejected.owns(entry)
        if is_past:
            entry.batch = self._publisher.deferred.rename(entry.batch)
        rows = self._publisher.undefined_rows(entry.batch)
        if rows and not is_past and self._held.was_sent(entry):
            # it is needed again only if the host has failed
            self._held.add(entry, self._clock.monotonic_ns())
            return
        if rows and len(rows) == len(entry.batch.values):
            self._set_aside(entry, entry.batch, is_whole=True)
            return
        if (rejected is not None or self._publisher.forbidden) and self._withhold(entry, is_past=is_past):
            return
        if self._publisher.dead and self._publisher.defer(entry):
            return
        if not rows and self._publisher.is_in_birth(entry):  # a DDATA could cross a host's rebirth request
            self._unconfirmed.append(entry)
            return
        queued = len(self._out)
        try:
            for message in self._publisher.record(entry, self._packet_max(), is_past=is_past):
                self._out.append((message, None))
        except Exception as error:  # noqa: BLE001 - a record that cannot be encoded must not block the next
            self._undeliverable.encoding_failed(entry, error)
        if self._publisher.too_large:
            reason, *others = self._publisher.too_large
            self._publisher.too_large.clear()
            self._counters.quarantined += len(others)
            if self._store_rejected(entry, Rejection(reason)):
                return
        if rows:
            entry = PartlySent(entry, select_rows(entry.batch, rows), self._set_aside).entry()
        if len(self._out) > queued:
            self._out[-1] = (self._out[-1][0], entry)  # the record counts as sent with its last message
        else:
            entry.delivered()  # unless encoding failed, a DDEATH has reported its values

    def _set_aside(self, entry: DeliveryEntry, unsent: Batch, *, is_whole: bool = False) -> None:
        """Move the values that the births do not define to the store, which acknowledges the record."""
        values = undefined_values(self._node, unsent)
        if self._rejected is None:
            self._undeliverable.rejected(entry, values.rejection.reason)
            entry.drop(DropReason.NOT_CONFIGURED)
            return
        if not self._rejected.owns(entry):
            self._undeliverable.count()
        self._rejected.set_aside(entry, values, is_whole=is_whole)

    def _take_alternately(self, rejected: RejectedRecords) -> DeliveryEntry | None:
        """Return a previously rejected record or a new one, alternately."""
        self._is_rejected_first = not self._is_rejected_first
        if rejected.store.is_full:
            return rejected.take()
        if self._is_rejected_first:
            return rejected.take() or self._feed.take()
        return self._feed.take() or rejected.take()

    def _withhold(self, entry: DeliveryEntry, *, is_past: bool) -> bool:
        """Move a record to the store if it cannot be sent now, and return whether it was moved."""
        device = entry.batch.layout.device
        if device in self._publisher.forbidden:
            if not self._store_rejected(entry, Rejection(HANG_UP, RejectionScope.TOPIC)):
                entry.drop(DropReason.REJECTED)
            return True
        if is_past:
            reason = self._publisher.check_size(entry, self._packet_max())
            return bool(reason) and self._store_rejected(entry, Rejection(reason))
        is_held = self._rejected is not None and self._rejected.store.holds(self._node.data_topic(device))
        return is_held and self._store_rejected(entry, None)

    def _store_rejected(self, entry: DeliveryEntry, rejection: Rejection | None) -> bool:
        """Count a rejected record, and return whether the store accepted it."""
        if self._rejected is None:
            self._undeliverable.rejected(entry, "" if rejection is None else rejection.reason)
            return False
        if not self._rejected.owns(entry):
            self._undeliverable.count()
        self._rejected.store_rejected(entry, self._node.data_topic(entry.batch.layout.device), rejection)
        return True
