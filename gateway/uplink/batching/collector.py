"""Takes records from the journal, encodes them and adds them to a batch."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Generic, TypeVar

import msgspec

from gateway.config.site import PublishRule
from gateway.core.batch import BatchCause
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox
from gateway.pipeline.flow.uplink import Routes, UplinkFeed
from gateway.uplink.batching.pending import PendingRows
from gateway.uplink.batching.sink import Record, Row, Sink
from gateway.uplink.undeliverable import UndeliverableRecords, drop_unrouted

T = TypeVar("T")

_HISTORY: Final = BatchCause.HISTORY  # looking up an enum member is slow in Python 3.11


class _Encoding(msgspec.Struct, frozen=True):
    """The rules of one configuration."""

    rules: Mapping[str, PublishRule | None]  # by stream
    routes: Routes

    def record(self, entry: DeliveryEntry) -> Record:
        is_historical = entry.is_historical or entry.batch.cause is _HISTORY
        return Record(entry.batch, self.rules[entry.stream], is_historical, entry.stream, self.routes)


class Collector(Generic[T]):
    """Fills the batches of one uplink: alarms first, then each rule according to its bandwidth share."""

    def __init__(self, sink: Sink[T], undeliverable: UndeliverableRecords) -> None:
        self.queue: Final = DeliveryQueue()
        self.has_alarm = False  # an alarm was added since the caller last cleared this
        self._sink: Final = sink
        self._undeliverable: Final = undeliverable
        self._encoding = _Encoding({}, lambda _stream, _layout: ())
        self._batch_encoding = self._encoding  # of the current batch; differs from a reload until `refresh`

    def connect(self, feed: UplinkFeed) -> None:
        """Use the outboxes and rules of a new configuration."""
        rules = {stream.name: feed.successors.get(stream.name, rule) for stream, rule in feed.streams}
        self._encoding = _Encoding(rules, feed.routes)
        self._sink.configure(feed)
        self.queue.connect(feed.lanes)

    @property
    def is_reloaded(self) -> bool:
        """Whether the configuration has changed since the last `refresh`."""
        return self._batch_encoding is not self._encoding

    def refresh(self, pending: PendingRows[T]) -> bool:
        """Encode the records of the batch again if a reload has changed their encoding.

        Return whether there were any. Call it before `fill`, with no request in flight. Other records keep
        their rows, so that an unrelated reload does not repeat the stored part of a record.
        """
        previous, self._batch_encoding = self._batch_encoding, self._encoding
        if previous is self._encoding:
            return False
        outdated = {
            origin
            for origin in pending.origins()
            if isinstance(origin, DeliveryEntry)
            and (self._apply_names(origin) or self._is_outdated(origin, previous))
        }
        if not outdated:
            return False
        rows_of: dict[DeliveryEntry, list[Row[T]]] = {}
        for row, origin in pending.remove_all():
            assert isinstance(origin, DeliveryEntry)
            rows_of.setdefault(origin, []).append(row)
        for entry, rows in rows_of.items():
            if entry in outdated:
                entry.waiting -= len(rows)  # the remainder are refused rows that are being written to disk
                self._add(entry, pending)
            else:
                pending.add(rows, entry, len(entry.batch.values))
        return True

    def fill(self, pending: PendingRows[T], *, values_max: int, size_bytes_max: int) -> bool:
        """Add records until the batch reaches a limit. Return False if the records ran out first.

        Records without rows count too, so that one call never blocks the event loop for long.
        """
        values = pending.values if pending else 0
        while values < values_max and not (pending.size_bytes >= size_bytes_max and pending):
            entry = self.queue.take()  # one at a time, because its size decides which rule is next
            if entry is None:
                return False
            values += len(entry.batch.values) or 1
            self._add(entry, pending)
        return True

    @staticmethod
    def _apply_names(entry: DeliveryEntry) -> bool:
        """Give a record the names under which it is sent now, and return whether they have changed."""
        if not isinstance(entry.outbox, Outbox) or entry.outbox.rename is None:
            return False
        before, entry.batch = entry.batch.layout, entry.outbox.rename(entry.batch)
        now = entry.batch.layout
        return now is not before and (now.device, now.index) != (before.device, before.index)

    def _is_outdated(self, entry: DeliveryEntry, previous: _Encoding) -> bool:
        """Compare the inputs of `Sink.encode`, because calling it may change the sink's state."""
        try:
            old, new = previous.record(entry), self._encoding.record(entry)
            is_same_payload = old.messages() == new.messages()
        except Exception:  # noqa: BLE001 - the new rule cannot encode the record, so its rows are kept
            return False
        return not is_same_payload or (old.rule and old.rule.model) != (new.rule and new.rule.model)

    def _add(self, entry: DeliveryEntry, pending: PendingRows[T]) -> None:
        try:
            record = self._encoding.record(entry)
            rows = self._sink.encode(record)
            if not rows:
                _explain_no_rows(entry, record)
        except Exception as error:  # noqa: BLE001 - a record that cannot be encoded must not block the next
            self._undeliverable.encoding_failed(entry, error)
            rows = ()
        entry.waiting += len(rows)
        if not entry.waiting:
            entry.delivered()
            return
        entry.outbox.sent_bytes += pending.add(rows, entry, len(entry.batch.values))
        self.has_alarm |= self.queue.is_urgent(entry)


def _explain_no_rows(entry: DeliveryEntry, record: Record) -> None:
    """Mark a record as dropped if it has no route. Raises `ValueError` if its rule lacks a needed topic."""
    if record.rule is None:
        return
    if record.rule.model.topic:
        drop_unrouted(entry, record.routes(entry.stream, entry.batch.layout))
    elif record.needs_topic:
        raise ValueError("a rule without a topic has no messages: add a default in `complete_rule`")
