"""Passes one consumer's records to its server, each addressed as it was when it was accepted."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import count
from typing import Final, Protocol

from gateway.core.batch import Batch, columns_of
from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.pipeline.delivery.served.event_routes import EventRoutes, SourceId
from gateway.pipeline.delivery.served.set_aside import Origin, Record, SetAsideEvents
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry
from gateway.pipeline.flow.reporting.batch_rows import slice_batch


class Origins(Protocol):
    """A relay's view of earlier configurations."""

    def origin_of(self, entry: DeliveryEntry) -> Origin | None:
        """Return the origin of a record, or None if it was accepted under the current table."""
        ...

    def routes(self, origin: Origin) -> EventRoutes:
        """Return the routes from an origin to the current table."""
        ...


class _Finish(Protocol):
    def __call__(self, dropped: DropReason | None, *, is_aside: bool) -> None: ...


class _SentPart:
    """The outbox of the part of a record that is sent. The rest is set aside once that is confirmed."""

    sent_bytes = 0
    is_compressing = has_backlog = False

    def __init__(
        self, finish: Callable[[DropReason | None], None], requeue: Callable[[DeliveryEntry], None]
    ) -> None:
        self._finish: Final = finish
        self._requeue: Final = requeue

    def hold(self, entry: DeliveryEntry) -> None:
        entry.is_held = True

    def acknowledge(self, entry: DeliveryEntry) -> None:
        self._finish(entry.drop_reason)

    def requeue(self, entry: DeliveryEntry) -> None:
        self._requeue(entry)


class Relay:
    """Sits between a `DeliveryQueue` and its outboxes. Events that return from `store` are sent first."""

    def __init__(
        self,
        group: str,
        *,
        origins: Origins,
        store: SetAsideEvents,
        counts: Callable[[str], RecordCounts],
        wake: Callable[[], None],
    ) -> None:
        self.wake: Final = wake
        self.is_attached = True  # until its server stops
        self.overtaken: Final[set[str]] = set()  # groups that may have received an event after a newer one
        self.confirmed = 0  # the number of such records since the owner reset it
        self._group: Final = group
        self._origins: Final = origins
        self._store: Final = store
        self._counts: Final = counts
        self._files: Final[deque[str]] = deque()  # to be read
        self._seen: Final[set[str]] = set()
        self._ready: Final[deque[DeliveryEntry]] = deque()
        self._numbers: Final = count()  # of the entries, in sending order
        self._returned: Final[dict[int, DeliveryEntry]] = {}  # by number; at most those that were in flight
        self._is_reading = False

    @property
    def is_behind(self) -> bool:
        """Whether events that were set aside remain to be taken."""
        return bool(self._returned or self._ready or self._files or self._is_reading)

    def restore(self, files: Iterable[str]) -> None:
        """Send the events of these files of the store, as far as they have a route."""
        self._seen.intersection_update(self._store.chunks)
        self._files.extend([name for name in files if name not in self._seen])
        self._seen.update(self._files)

    def take(self, take_stored: Callable[[], DeliveryEntry | None]) -> DeliveryEntry | None:
        """Return the next entry to send, or None until `wake` is called."""
        if self._returned:
            return self._returned.pop(min(self._returned))
        if self._ready:
            return self._ready.popleft()
        if self._files and not self._is_reading:
            self._is_reading, name = True, self._files.popleft()
            self._store.read(name, partial(self._on_read, name))
        while not self._is_reading and not self._store.is_busy and (entry := take_stored()) is not None:
            origin = self._origins.origin_of(entry)
            if (sent := entry if origin is None else self._readdress(entry, origin)) is not None:
                return sent
        return None

    def _requeue(self, number: int, entry: DeliveryEntry) -> None:
        self._returned[number] = entry
        self.wake()

    def _readdress(self, entry: DeliveryEntry, origin: Origin) -> DeliveryEntry | None:
        routes, batch = self._origins.routes(origin), entry.batch
        group = origin.stream.split(" ", 2)[2]  # unless it was renamed, this is `self._group`
        group = group if group in routes.groups else self._group
        rows: list[tuple[int, SourceId]] = []
        for row, column in enumerate(columns_of(batch)):
            if not (keys := routes.sources.get((group, batch.layout.points[column].name), ())):
                entry.drop_part(DropReason.NOT_CONFIGURED)  # older than the first stored table
            rows += [(row, key) for key in keys]

        def finish(dropped: DropReason | None, *, is_aside: bool) -> None:
            if dropped is not None:
                entry.drop_part(dropped)
            if not is_aside:
                entry.delivered()
            elif entry.counts is None:  # a reload has returned the record to the journal meanwhile
                self._counts(origin.stream).adopt()
            else:
                entry.set_aside("its address has changed")

        return self._split(origin, batch, rows, finish, is_restored=False)

    def _on_read(self, name: str, records: list[Record]) -> None:
        self._is_reading = False
        chunk = self._store.chunks.get(name)
        for index, record in enumerate(records):
            if chunk is not None and index not in chunk.finished and self.is_attached:
                batch = record.batch(self._origins.routes(chunk.origin).layout)
                finish = partial(self._finish_restored, name, chunk.origin, index)
                rows = list(enumerate(record.sources))
                if (entry := self._split(chunk.origin, batch, rows, finish, is_restored=True)) is not None:
                    self._ready.append(entry)
        if self.is_attached:
            self.wake()

    def _finish_restored(
        self, name: str, origin: Origin, index: int, dropped: DropReason | None, *, is_aside: bool
    ) -> None:
        chunk, counts = self._store.chunks.get(name), self._counts(origin.stream)
        if chunk is None or index in chunk.finished:  # it has expired, or the previous server finished it
            counts.adopt(int(is_aside))
            return
        if not is_aside:
            counts.resolve(dropped)
        chunk.finished.add(index)
        if len(chunk.finished) == chunk.count:
            self._store.remove(name)

    def _split(
        self,
        origin: Origin,
        batch: Batch,
        rows: Sequence[tuple[int, SourceId]],
        finish: _Finish,
        *,
        is_restored: bool,
    ) -> DeliveryEntry | None:
        """Return the part to send, if any. `finish` reports the record's outcome."""
        routes, position = self._origins.routes(origin), (batch.epoch, batch.seq)
        sent = [(row, routes.columns[key]) for row, key in rows if key in routes.columns]
        unsent = [(row, key) for row, key in rows if key not in routes.columns]
        receivers = {routes.targets[column].groups for _, column in sent}
        overtaken = {group for groups in receivers if self._group not in groups for group in groups}
        if sent and is_restored:
            overtaken.add(self._group)

        def on_sent(dropped: DropReason | None) -> None:
            self.overtaken.update(overtaken)
            self.confirmed += bool(overtaken)
            if unsent:
                rest = _part(batch, [(row, 0) for row, _ in unsent])
                record = Record.of(position, rest, [key for _, key in unsent])
                self._store.add(origin, record, partial(finish, dropped, is_aside=True))
            else:
                finish(dropped, is_aside=False)

        if not sent:
            on_sent(None)
            return None
        part = _part(batch, sent)
        part.layout = routes.layout
        source = _SentPart(on_sent, partial(self._requeue, next(self._numbers)))
        return DeliveryEntry(source, position, position, part, origin.stream, is_historical=True)


def _part(batch: Batch, rows: Sequence[tuple[int, int]]) -> Batch:
    """Return the given rows of a batch, each with its new column."""
    part = slice_batch(batch, columns=tuple([column for _, column in rows]), rows=[row for row, _ in rows])
    part.epoch, part.seq, part.dated_ns, part.read_ns = batch.epoch, batch.seq, batch.dated_ns, None
    return part
