"""Records of dead devices that wait for the next DBIRTH.

Sparkplug allows no DDATA between DDEATH and DBIRTH, but the gateway still has results for such a device: a
window ends, for example. A record that stayed unacknowledged for as long as a device is away would stop the
uplink's cursor for all other devices. So it is set aside in this queue, and leaves the journal as soon
as the queue is saved or the record is delivered.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable
from typing import Final, TypeAlias, cast

from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.health.accounting import RecordCounts
from gateway.core.ordered_set import OrderedSet
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Position
from gateway.pipeline.flow.outboxes.outbox_entry import EntrySource

DEFERRED_MAX: Final = 10_000
DEFERRED: Final = QueueLimit(
    noun="uplink_deferred",
    unit="records",
    what="calculated values of dead Sparkplug devices, waiting for the next DBIRTH",
    beyond="the device with the most waiting records gets a DBIRTH, then its records, then a DDEATH",
    lost="",
    labels=("uplink",),
    holds=("DeferredBatches._records", "DeferredBatches._waiting", "DeferredBatches._unsaved"),
)

Key: TypeAlias = tuple[Position, str]
"""The position and the stream of a record."""


class DeferredBatches:
    """The deferred records of one uplink. It acts as the outbox of the entries that `take` returns."""

    def __init__(self, counts: Callable[[str], RecordCounts]) -> None:
        """`counts(stream)` returns the counts of a rule."""
        self._counts: Final = counts
        self._records: dict[Key, Batch] = {}  # until their delivery is confirmed
        self._waiting: dict[str, dict[Key, None]] = {}  # by device: not in flight, in order
        self._unsaved: dict[Key, DeliveryEntry] = {}  # the originals that the journal must still keep
        self._released: OrderedSet[str] = OrderedSet()  # devices whose records may be sent
        self._streams: set[str] = set()  # those with records here or in the file
        self.version = 0  # changes whenever the records do
        self.sent_bytes = 0
        self.rename: Callable[[Batch], Batch] = lambda batch: batch  # see `UplinkFeed.rename`

    def set_renaming(self, rename: Callable[[Batch], Batch]) -> None:
        """Apply the names of a new configuration, in which a record may wait for another device."""
        self.rename, waiting, self._waiting = rename, self._waiting, {}
        for device, keys in waiting.items():
            for key in keys:
                self._queue(key, self._records[key])
                if (now := self._records[key].layout.device) != device:
                    self._released.add(now)

    def level(self) -> QueueLevel:
        """Return how many records wait."""
        return DEFERRED.at(len(self._records), DEFERRED_MAX)

    @property
    def is_full(self) -> bool:
        """Whether no more records may be added."""
        return len(self._records) >= DEFERRED_MAX

    def fullest(self) -> str | None:
        """Return the device with the most waiting records."""
        return max(self._waiting, key=lambda device: len(self._waiting[device]), default=None)

    def add(self, entry: DeliveryEntry) -> None:
        """Add a record, and take responsibility for acknowledging it."""
        key = entry.position, entry.stream
        if key in self._records:  # the journal repeats it after a crash
            self._set_aside(entry)
            return
        entry.outbox.hold(entry)
        self._unsaved[key] = entry
        self._queue(key, entry.batch)
        self.version += 1

    def release(self, device: str) -> bool:
        """Allow `take` to return the records of a device. Return whether it has any."""
        if device in self._waiting:
            self._released.add(device)
        return device in self._waiting

    def take(self, is_dead: Callable[[str], bool]) -> DeliveryEntry | None:
        """Return the next record of a released device that is not dead."""
        while self._released:
            device = next(iter(self._released))
            waiting = self._waiting.get(device)
            if waiting is None or is_dead(device):
                self._released.discard(device)
                continue
            key = position, stream = next(iter(waiting))
            del waiting[key]
            if not waiting:
                del self._waiting[device]
            batch = self._records[key]
            return DeliveryEntry(
                cast("EntrySource", self), position, position, batch, stream, is_historical=True
            )
        return None

    def release_unpublished(self, published: Container[str]) -> None:
        """Release the records of devices that are no longer published, so that they are set aside."""
        self._released |= OrderedSet(device for device in self._waiting if device not in published)

    def _remove(self, key: Key) -> None:
        del self._records[key]
        self._release_original(key)
        self.version += 1

    # Saving

    def records(self) -> dict[Key, Batch]:
        """Return a copy of all records whose delivery is not confirmed."""
        return dict(self._records)

    def restore(self, records: Iterable[tuple[Key, Batch]]) -> None:
        """Queue records that were saved."""
        for (position, stream), batch in records:
            counts = self._counts(stream)
            if position not in counts.deferred:
                counts.deferred[position] = 1
                counts.adopt()
            self._queue((position, stream), batch)

    def _queue(self, key: Key, batch: Batch) -> None:
        batch = self._records[key] = self.rename(batch)
        self._waiting.setdefault(batch.layout.device, {})[key] = None
        self._streams.add(key[1])
        self._counts(key[1]).has_copies = True

    def on_saved(self, keys: Collection[Key]) -> None:
        """Record that the file has exactly these records, so the journal need not keep them any longer."""
        for key in keys:
            self._release_original(key)
        before, self._streams = self._streams, {stream for _, stream in (*keys, *self._records)}
        for stream in before - self._streams:
            self._counts(stream).has_copies = False

    def _release_original(self, key: Key) -> None:
        if (original := self._unsaved.pop(key, None)) is not None:
            self._set_aside(original)

    def _set_aside(self, entry: DeliveryEntry) -> None:
        counts = self._counts(entry.stream)
        if entry.counts is None:
            counts.adopt()
        counts.deferred[entry.position] += 1
        entry.set_aside("its device is dead")

    # The `Outbox` methods

    def hold(self, entry: DeliveryEntry) -> None:
        """Do nothing: a record stays in the queue until it is acknowledged."""

    def acknowledge(self, entry: DeliveryEntry) -> None:
        """Remove a record that has an outcome."""
        self._remove((entry.position, entry.stream))
        counts = self._counts(entry.stream)
        copies = counts.deferred.pop(entry.position, 0)
        if entry.aside_reason is None or entry.drop_reason is not None:
            counts.resolve(entry.drop_reason, copies)
        else:
            counts.hand_over(copies)

    def requeue(self, entry: DeliveryEntry) -> None:
        """Queue a record for retransmission."""
        key = entry.position, entry.stream
        self._queue(key, self._records[key])
