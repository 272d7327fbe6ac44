"""The records for one receiver of a telecontrol server, which sends every row as an event.

The journal also has rows that only restate a value: responses to interrogations, and copies with the
gateway's time that keep the history in order. A control centre would log each as a further operation.
The state that a driver finds at its start (`BatchCause.INTEGRITY`) may have the time of an event that an
earlier run or the partner has sent. It is passed on with the gateway's time, like a state without a time.

After a start or a reload, a response may have told the centre that a point has not been read yet. So no row
is omitted because of one from before that, by the feed or by a server's deadband. Nor is the row that follows
events which are dated before an invalid one: a centre that sorts by time would keep the point invalid.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import repeat
from typing import Final, TypeAlias

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence, columns_of
from gateway.core.errors import LocalProtocolError
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.pipeline.flow.outboxes.addressed_layout import AddressedLayout
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox, Position
from gateway.pipeline.flow.outboxes.replayed_states import ReplayedStates
from gateway.pipeline.flow.reporting.batch_rows import (
    expand_column,
    is_copy_of_misdated,
    item_at,
    pack_column,
    select_rows,
)

_RESPONSES: Final = (BatchCause.INTERROGATION, BatchCause.INTEGRITY)
_Period: TypeAlias = tuple[int, bool]
"""The epoch of a record, and whether it precedes the last start or reload."""
_Row: TypeAlias = tuple[_Period, Layout, Value, Quality, int | None]
"""A value with its quality and native flags."""


class _NoOutbox:
    """The source of an entry that is not in the journal."""

    sent_bytes = 0
    is_compressing = has_backlog = False

    def hold(self, entry: DeliveryEntry) -> None:
        entry.is_held = True

    def acknowledge(self, entry: DeliveryEntry) -> None:
        """Do nothing: no account has the entry."""

    def requeue(self, entry: DeliveryEntry) -> None:
        raise LocalProtocolError(f"a server must itself resend the events of {entry.batch.layout.device}")


class ServerFeed(DeliveryQueue):
    """A `DeliveryQueue` that omits restated values. Events of devices, scans and heartbeats all pass."""

    def __init__(self, on_wake: Callable[[], None]) -> None:
        super().__init__(on_wake)
        self._last: Final[dict[str, _Row]] = {}  # by tag: the last row that was taken
        self._names: Final[dict[Layout, list[str]]] = {}
        self._invalid_ns: Final[dict[str, int]] = {}  # by tag: the time of an invalid row that sorts last
        self._hidden: Final[set[str]] = set()  # the tags whose last row is valid, but sorts before that
        self._lost_before: Final[set[str]] = set()  # the tags to which `lost_ns` has been applied
        self._ahead: DeliveryEntry | None = None  # taken from its outbox, but not yet by the server
        self._period: _Period = (0, False)  # of the last entry
        self.is_new_period = False  # the last entry must not be compared with those before it
        # set by the gateway
        self.configured_at: Position | None = None  # the last record before the start or the last reload
        self.replayed: ReplayedStates | None = None
        self.lost_ns: Mapping[str, int] = {}  # by device: an outage that began before this feed

    def connect(self, lanes: Sequence[Sequence[Outbox]]) -> None:
        """Replace the outboxes, and forget the rows of the previous configuration."""
        self._last.clear()
        self._names.clear()
        super().connect(lanes)

    @property
    def window(self) -> int:
        """Number of records buffered in memory."""
        return super().window + (self._ahead is not None)

    def take(self) -> DeliveryEntry | None:
        """Return the next entry. It has no rows if all of them are omitted, and must still be finished."""
        entry, self._ahead = self._ahead or super().take(), None
        if entry is None:
            return self._correction()
        batch = entry.batch
        is_response = _is_response(batch)
        if is_response and any(
            is_copy_of_misdated(batch, quality) for quality in set(batch.quality_column())
        ):
            self._ahead = super().take()  # the original, unless the report filter has removed it
            if self._ahead is None and self.is_behind:
                self._ahead = entry
                return None
        is_earlier = self.configured_at is not None and entry.position <= self.configured_at
        period = entry.position[0], is_earlier
        self.is_new_period, self._period = period != self._period, period
        if is_earlier and self.replayed is not None:
            self.replayed.record(batch)
        if batch.cause is BatchCause.INTEGRITY and is_response:
            entry.batch = batch = _without_times_of_states(batch)
        if not is_response:
            self._last.update(self._rows_of(batch))
        elif len(rows := self._new_rows(batch)) < len(batch.values):
            entry.batch = _part(batch, rows)
        self._record_times(entry.batch)
        return entry

    def _correction(self) -> DeliveryEntry | None:
        """Return events for the points that the backlog has left valid, although they have not been read."""
        batch = None if self.replayed is None or self.is_behind else self.replayed.take_correction()
        if batch is None:
            return None
        self._last.update(self._rows_of(batch))
        self._record_times(batch)
        return DeliveryEntry(_NoOutbox(), (0, 0), (0, 0), batch, "", is_historical=False)

    def _new_rows(self, batch: Batch) -> list[int]:
        """Return the rows of a response or a copy that tell the receiver something, and record them."""
        originals = {} if self._ahead is None else _originals(batch, self._ahead.batch)
        has_unique_names = not isinstance(batch.layout, AddressedLayout)
        rows = []
        for row, (column, (name, new)) in enumerate(
            zip(columns_of(batch), self._rows_of(batch), strict=True)
        ):
            if batch.values[row] in originals.get(column, ()):
                continue
            is_state = has_unique_names and item_at(batch.recurrence, row) is not Recurrence.PAST
            is_closing = name in self._hidden and _time_of(batch, row) >= self._invalid_ns[name]
            if is_closing or not (is_state and _repeats(new, self._last.get(name))):
                self._last[name] = new
                rows.append(row)
        return rows

    def _record_times(self, batch: Batch) -> None:
        """Record which points an invalid row ends, if the rows that were taken are sorted by time."""
        if not (self._invalid_ns or batch.quality):
            return
        names, invalid_ns = self._names_of(batch.layout), self._invalid_ns
        for row, (column, quality) in enumerate(zip(columns_of(batch), batch.quality_column(), strict=True)):
            name = names[column]
            if quality & q.BAD:
                invalid_ns[name] = max(_time_of(batch, row), invalid_ns.get(name, 0))
                self._hidden.discard(name)
            elif name not in invalid_ns:
                continue
            elif _time_of(batch, row) < invalid_ns[name]:
                self._hidden.add(name)
            else:
                del invalid_ns[name]
                self.is_new_period |= name in self._hidden  # it must pass the server's deadband
                self._hidden.discard(name)

    def _names_of(self, layout: Layout) -> list[str]:
        names = self._names.get(layout)
        if names is None:
            names = self._names[layout] = [point.name for point in layout.points]
            for point in layout.points if self.lost_ns else ():
                if point.device in self.lost_ns and point.name not in self._lost_before:
                    self._lost_before.add(point.name)
                    self._invalid_ns[point.name] = self.lost_ns[point.device]
        return names

    def _rows_of(self, batch: Batch) -> Iterator[tuple[str, _Row]]:
        layout, count = batch.layout, len(batch.values)
        names = self._names_of(layout)
        values, native = batch.with_last_values().values, expand_column(batch.native, count)
        rows = zip(repeat(self._period), repeat(layout), values, batch.quality_column(), native, strict=False)
        return zip(map(names.__getitem__, columns_of(batch)), rows, strict=False)


def _is_response(batch: Batch) -> bool:
    return batch.kind is BatchKind.EVENT and batch.cause in _RESPONSES


def _time_of(batch: Batch, row: int) -> int:
    return batch.time_ns(item_at(batch.source_time_ns, row))


def _originals(copy: Batch, following: Batch) -> dict[int, list[Value]]:
    """Return, by column, the values of `following` if `copy` was made of it."""
    originals: dict[int, list[Value]] = {}
    is_same_arrival = following.layout is copy.layout and following.monotonic_ns == copy.monotonic_ns
    if is_same_arrival and following.source_time_ns is not None:
        for column, value in zip(columns_of(following), following.values, strict=True):
            originals.setdefault(column, []).append(value)
    return originals


def _repeats(new: _Row, last: _Row | None) -> bool:
    """Return whether a row differs from the last one at most in its time. Copies have no native flags."""
    return (
        last is not None
        and new[:3] == last[:3]
        and q.of_value(new[3]) == q.of_value(last[3])
        and new[4] in (None, last[4])
    )


def _without_times_of_states(batch: Batch) -> Batch:
    """Return the batch, or a copy in which the rows with `Recurrence.STATE` have the gateway's time."""
    if batch.source_time_ns is None or batch.confirmed is None:
        return batch
    count = len(batch.values)
    times = list(expand_column(batch.source_time_ns, count))
    doubts = list(expand_column(batch.time_quality, count))
    for row, mark in enumerate(expand_column(batch.recurrence, count)):
        if mark is Recurrence.STATE and times[row] is not None:
            times[row], doubts[row] = None, batch.confirmed[1]
    return msgspec.structs.replace(batch, source_time_ns=pack_column(times), time_quality=pack_column(doubts))


def _part(batch: Batch, rows: list[int]) -> Batch:
    if not rows:
        return Batch(layout=batch.layout, values=(), columns=(), received_ns=batch.received_ns)
    part = select_rows(batch, rows)
    part.epoch, part.seq, part.dated_ns = batch.epoch, batch.seq, batch.dated_ns
    return part
