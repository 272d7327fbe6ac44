"""Remembers the fields that a receiver has refused, and keeps their later rows out of the live batches."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final, Generic, TypeAlias, TypeVar

from gateway.core.clock import NS_PER_S, Clock
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.uplink.batching.pending import Item, Origin, Outcomes, PendingRows
from gateway.uplink.batching.sink import BatchRejectedError, Row, Sink

T = TypeVar("T")

Source: TypeAlias = tuple[bytes, str]  # a target, and a device that writes to it

# Limit (Databases and HTTP): Seconds for which the rows of a rejected field are searched without one being
# stored.
# Beyond: The newest is tried. If it is rejected too, all are set aside and retried from there.
SEARCH_S_MAX: Final = 10
# Limit (Databases and HTTP): Values in the records that wait in memory because of a rejected field.
# Beyond: Later values wait in the journal until the search has caught up.
VALUES_MAX: Final = 50_000
REFUSALS_WHEN_FULL: Final = 16  # consecutive refused rows that end a search early at `VALUES_MAX`


class Suspect(PendingRows[T]):
    """The waiting rows of one field that the receiver has refused."""

    def __init__(self, sink: Sink[T], outcomes: Outcomes[T], source: Source, field: bytes) -> None:
        super().__init__(sink, outcomes, on_found=self._count_refusal)
        self.source: Final = source
        self.field: Final = field
        self.refusals = 1  # rows refused since one was stored
        self.since_ns = 0  # when it last had no rows, or one was stored
        self.is_sampling = False  # the request in flight is its newest row

    def _count_refusal(self, _row: Row[T], _origin: Origin) -> None:
        self.refusals += 1


class Suspects(Generic[T]):
    """Divides an uplink's rows between the batch `live` and a queue for each refused field. It does no I/O.

    A queue is searched like a batch, so a field's rows keep their order, and only refused ones are set aside.
    The exception is a search that falls behind: see `SEARCH_S_MAX`. A field is forgotten once its newest row
    is stored. Devices that share a table or topic have separate fields.
    """

    def __init__(
        self, sink: Sink[T], outcomes: Outcomes[T], clock: Clock, is_urgent: Callable[[DeliveryEntry], bool]
    ) -> None:
        """The rows of urgent entries always stay in `live`."""
        self.live: Final = PendingRows(sink, outcomes, on_found=self._remember)
        self._sink: Final = sink
        self._outcomes: Final = outcomes
        self._clock: Final = clock
        self._is_urgent: Final = is_urgent
        self._fields: Final[dict[Source, dict[bytes, Suspect[T]]]] = {}
        self._waiting: Final[dict[Suspect[T], None]] = {}  # those with rows, in the order of their turns
        self._found: Final[dict[Source, Origin]] = {}  # sources with a new field, and the record that had it
        self._trusted_until_ns = 0

    def __bool__(self) -> bool:
        return bool(self._waiting)

    @property
    def count(self) -> int:
        """The number of rows in the queues, as the uplink's counters count them."""
        return sum([suspect.count for suspect in self._waiting])

    @property
    def is_full(self) -> bool:
        """Whether the uplink must take no further records."""
        return sum([suspect.values for suspect in self._waiting]) >= VALUES_MAX

    def divert(self) -> None:
        """Move the rows of all remembered fields out of the live batch."""
        if self._fields:
            self._divert(self._fields)

    def divert_found(self) -> None:
        """Move out the rows of newly refused fields, once the search has finished with their record."""
        if self._found and self.live.next_origin() not in self._found.values():
            self._divert(self._found)

    def take_turn(self) -> Suspect[T]:
        """Return the queue that sends the next request. Call `on_stored` or `on_refused` afterwards."""
        suspect = next(iter(self._waiting))
        self._waiting[suspect] = self._waiting.pop(suspect)
        is_late = self._clock.monotonic_ns() - suspect.since_ns > SEARCH_S_MAX * NS_PER_S
        suspect.is_sampling = (is_late and suspect.refusals > 0) or (
            suspect.refusals >= REFUSALS_WHEN_FULL and self.is_full
        )
        if suspect.is_sampling:
            suspect.promote_newest()
        return suspect

    def on_stored(self, pending: PendingRows[T]) -> None:
        """Record that the receiver accepted a request, after `pending` has handled the response."""
        now_ns = self._clock.monotonic_ns()
        self._trusted_until_ns = now_ns + SEARCH_S_MAX * NS_PER_S
        if isinstance(pending, Suspect):
            pending.refusals, pending.since_ns = 0, now_ns
            if pending.is_sampling or not pending:
                self._forget(pending)
            if not pending:
                del self._waiting[pending]

    def on_refused(self, pending: PendingRows[T], error: BatchRejectedError) -> None:
        """Pass the refusal of a request to `pending`."""
        if not isinstance(pending, Suspect):
            pending.on_refused(error)
        elif not error.is_certain and self._clock.monotonic_ns() >= self._trusted_until_ns:
            self.reset()  # the receiver may refuse everything, in which case the rows must wait
        else:
            refusals = pending.refusals
            pending.on_refused(BatchRejectedError(str(error), is_certain=True))
            if pending.is_sampling and pending.refusals > refusals:
                for row, origin in pending.remove_waiting():
                    self._outcomes.refused(row, origin, str(error))
            elif pending.is_sampling:  # the row was divided, so a part of it may be acceptable
                pending.since_ns = self._clock.monotonic_ns()
            if not pending:
                del self._waiting[pending]

    def recall(self) -> None:
        """Move all rows back into the live batch, and keep remembering their fields."""
        self.live.merge(self._waiting)
        self._waiting.clear()

    def reset(self) -> None:
        """Move all rows back into the live batch, and forget all fields."""
        self.recall()
        self._fields.clear()
        self._found.clear()

    def _remember(self, row: Row[T], origin: Origin) -> None:
        assert isinstance(origin, DeliveryEntry)
        source = row.target, origin.batch.layout.device
        fields, field = self._fields.setdefault(source, {}), self._sink.field_of(row)
        if field not in fields:
            fields[field] = Suspect(self._sink, self._outcomes, source, field)
            self._found[source] = origin

    def _forget(self, suspect: Suspect[T]) -> None:
        fields = self._fields.get(suspect.source, {})
        if fields.get(suspect.field) is suspect:
            del fields[suspect.field]
            if not fields:
                del self._fields[suspect.source]

    def _divert(self, sources: Collection[Source]) -> None:
        counted: set[DeliveryEntry] = set()

        def remainder(row: Row[T], entry: Origin) -> list[Item[T]]:
            assert isinstance(entry, DeliveryEntry)
            fields = self._fields.get((row.target, entry.batch.layout.device))
            if not fields or self._is_urgent(entry):
                return [(row, entry)]
            kept, parts = ([], [(b"", row)]) if b"" in fields else self._sink.separate(row, fields)
            entry.waiting += len(kept) + len(parts) - 1
            for field, part in parts:
                suspect = fields[field]
                if not suspect:
                    suspect.since_ns = self._clock.monotonic_ns()
                suspect.add([part], entry, 0 if entry in counted else len(entry.batch.values))
                counted.add(entry)
                if suspect:
                    self._waiting[suspect] = None
            return [(part, entry) for part in kept]

        self.live.replace_rows({target for target, _ in sources}, remainder)
        self._found.clear()
