"""The records for one receiver of a telecontrol server, which sends every row as an event.

The journal also has rows that only restate a value: responses to interrogations, and copies with the
gateway's time that keep the history in order. A control centre would log each as a further operation.
The state that a driver finds at its start (`BatchCause.INTEGRITY`) may have the time of an event that an
earlier run or the partner has sent. It is passed on with the gateway's time, like a state without a time.

No row is omitted because of one from before the server's start, or from before a response which told the
centre that the point had not been read yet. Nor is the row that follows events which are dated before an
invalid one: a centre that sorts by time would keep the point invalid.

Status events wait in the urgent lane, and go before all measurements. A point's events keep their order,
because they all use one lane.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import repeat
from typing import Final, TypeAlias

import msgspec

from gateway.core import quality as q
from gateway.core.batch import NATIVE_STATE_BITS, Batch, BatchCause, BatchKind, Recurrence, columns_of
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
_Row: TypeAlias = tuple[Position, Layout, Value, Quality, int | None]
"""A value with the position of its record, its quality and its native flags."""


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


class _Lane(msgspec.Struct):
    """The state of a feed that belongs to one of its two lanes."""

    take_stored: Callable[[], DeliveryEntry | None]
    outboxes: Sequence[Outbox] = ()
    ahead: DeliveryEntry | None = None  # taken from its outbox, but not yet by the server
    period: _Period = (0, False)  # of the last entry
    position: Position = (0, 0)  # of the last entry
    replayed: ReplayedStates | None = None


class ServerFeed(DeliveryQueue):
    """A `DeliveryQueue` that omits restated values. Events of devices and heartbeats all pass."""

    def __init__(self, on_wake: Callable[[], None]) -> None:
        super().__init__(on_wake)
        self._last: Final[dict[str, _Row]] = {}  # by tag: the last row that was taken
        self._names: Final[dict[Layout, list[str]]] = {}
        self._unknown_at: Final[dict[str, Position]] = {}  # by tag: when the receiver last lacked its state
        self._started_at: Position | None = None  # the first `configured_at`
        self._invalid_ns: Final[dict[str, int]] = {}  # by tag: the time of an invalid row that sorts last
        self._hidden: Final[set[str]] = set()  # the tags whose last row is valid, but sorts before that
        self._lost_before: Final[set[str]] = set()  # the tags to which `lost_ns` has been applied
        self._first: Final = _Lane(self._take_stored_urgent)
        self._second: Final = _Lane(partial(self._take_stored_of, 1))
        self._postponed: DeliveryEntry | None = None  # an urgent record that waits for `ordered_until`
        self.is_new_period = False  # the last entry must not be compared with those before it
        self.host = ""  # the address from `start_for`; the server clears it when that client is gone
        # set by the gateway
        self.configured_at: Position | None = None  # the last record before the start or the last reload
        # Up to here, the second lane may have events of points that are urgent now. Nothing overtakes them.
        self.ordered_until: Position | None = None
        self.lost_ns: dict[
            str, int
        ] = {}  # by device or calculated tag: an outage that began before this feed
        self.overflows = 0  # of the devices whose events it has
        self.on_start: Callable[[str, bool], bool] = lambda _host, _is_listed: False  # see `start_for`
        self.is_confirmed: Callable[[DeliveryEntry], bool] | None = None  # by the address from `start_for`
        self.find_unread: Callable[[], Mapping[str, Position]] | None = None  # see `record_response`

    def connect(self, lanes: Sequence[Sequence[Outbox]]) -> None:
        """Replace the outboxes of the two lanes."""
        self._names.clear()
        self._started_at = self._started_at or self.configured_at
        self._first.outboxes, self._second.outboxes = lanes
        super().connect(lanes)

    def reconfigure(self, renamed: Mapping[str, str], unknown_at: Mapping[str, Position]) -> None:
        """Follow a reload: the new names by old name, and the tags that have got a further address."""
        self._last.update({new: self._last.pop(old) for old, new in renamed.items() if old in self._last})
        moved = {new: self._unknown_at[old] for old, new in renamed.items() if old in self._unknown_at}
        self._unknown_at.update({**moved, **unknown_at})

    def record_response(self) -> None:
        """Record that the receiver gets current values. Those that a reload has left unread are invalid."""
        find, self.find_unread = self.find_unread, None
        if find is not None:
            self._unknown_at.update(find())

    def use_replayed_states(self, create: Callable[[], ReplayedStates]) -> tuple[ReplayedStates, ...]:
        """Give each lane its own `ReplayedStates`, and return them."""
        states = self._first.replayed, self._second.replayed = create(), create()
        return states

    def start_for(self, host: str, *, is_listed: bool) -> bool:
        """Name a client's address, and whether the configuration lists it, before it gets any event.

        Return True if the records are read from the journal again. The server must then discard the entries
        that it has taken, without finishing them.
        """
        self.host = host
        if not self.on_start(host, is_listed):
            return False
        self._first.ahead = self._second.ahead = self._postponed = None
        for rows in (self._last, self._invalid_ns, self._hidden):
            rows.clear()
        self._first.period = self._second.period = (0, False)
        return True

    @property
    def window(self) -> int:
        """Number of records buffered in memory."""
        return super().window + sum(map(bool, (self._first.ahead, self._second.ahead, self._postponed)))

    def windows(self) -> tuple[int, int]:
        """Return the number of urgent and of other records in memory; 0 for a lane that is behind."""
        urgent, other = (
            0 if self._is_behind(lane) else sum(box.window for box in lane.outboxes) + bool(lane.ahead)
            for lane in (self._first, self._second)
        )
        return urgent, other

    @property
    def has_urgent(self) -> bool:
        """Whether urgent records remain to be taken. `wake` is called when one becomes available."""
        for outbox in self._first.outboxes:
            if outbox.window or outbox.has_backlog:
                return True
        if self._first.ahead is not None or self.ordered_until is not None:
            return True
        return self.relay is not None and self.relay.is_behind

    def take(self) -> DeliveryEntry | None:
        """Return the next entry. It has no rows if all of them are omitted, and must still be finished."""
        return self.take_urgent() or self.take_other()

    def take_urgent(self) -> DeliveryEntry | None:
        """Like `take`, for the entries that must be sent before all others."""
        return self._take(self._first) if self.has_urgent else self._correction(self._first)

    def take_other(self) -> DeliveryEntry | None:
        """Like `take`, for the other entries. There is none while an urgent one remains."""
        return None if self.has_urgent else self._take(self._second)

    def _take_stored_of(self, index: int) -> DeliveryEntry | None:
        while self._shares and (entry := self._shares[index].take()) is not None:
            if self.is_confirmed is None or not self.is_confirmed(entry):
                return entry
            entry.delivered()
        return None

    def _take_stored_urgent(self) -> DeliveryEntry | None:
        entry, self._postponed = self._postponed or self._take_stored_of(0), None
        until = self.ordered_until
        if until is None or (entry is not None and entry.position <= until):
            return entry
        if entry is None and any(outbox.may_have_unsent(until) for outbox in self._first.outboxes):
            return None
        if any(outbox.may_have_unsent(until) for outbox in self._second.outboxes):
            self._postponed = entry
            return self._take_stored_of(1)
        self.ordered_until = None
        return entry

    def _next(self, lane: _Lane) -> DeliveryEntry | None:
        return lane.take_stored() if self.relay is None else self.relay.take(lane.take_stored)

    def _is_behind(self, lane: _Lane) -> bool:
        if self.ordered_until is not None or (self.relay is not None and self.relay.is_behind):
            return True
        return any(outbox.has_backlog for outbox in lane.outboxes)

    def _take(self, lane: _Lane) -> DeliveryEntry | None:
        entry, lane.ahead = lane.ahead or self._next(lane), None
        if entry is None:
            return self._correction(lane)
        batch = entry.batch
        is_response = _is_response(batch)
        if is_response and any(
            is_copy_of_misdated(batch, quality) for quality in set(batch.quality_column())
        ):
            lane.ahead = self._next(lane)  # the original, unless the report filter has removed it
            if lane.ahead is None and self._is_behind(lane):
                lane.ahead = entry
                return None
        is_earlier = self.configured_at is not None and entry.position <= self.configured_at
        period = entry.position[0], is_earlier
        self.is_new_period, lane.period, lane.position = period != lane.period, period, entry.position
        if is_earlier and lane.replayed is not None:
            lane.replayed.record(batch)
        if batch.cause is BatchCause.INTEGRITY and is_response:
            entry.batch = batch = _without_times_of_states(batch)
        if not is_response and not self._is_first_scan(batch):
            self._last.update(self._rows_of(batch, entry.position))
        elif len(rows := self._new_rows(batch, lane)) < len(batch.values):
            entry.batch = _part(batch, rows)
        self._record_times(entry.batch)
        return entry

    def _is_first_scan(self, batch: Batch) -> bool:
        """Return whether a batch is a layout's first scan since a reload, which may restate every value."""
        return (
            batch.layout not in self._names and batch.kind is BatchKind.SCAN and not batch.layout.is_of_spans
        )

    def _correction(self, lane: _Lane) -> DeliveryEntry | None:
        """Return events for the points that the backlog has left valid, although they have not been read."""
        replayed = lane.replayed
        if replayed is None or not replayed.is_due or self._is_behind(lane):
            return None
        if (batch := replayed.take_correction()) is None:
            return None
        self._last.update(self._rows_of(batch, lane.position))
        self._record_times(batch)
        return DeliveryEntry(_NoOutbox(), (0, 0), (0, 0), batch, "", is_historical=False)

    def _new_rows(self, batch: Batch, lane: _Lane) -> list[int]:
        """Return the rows of a restating batch that tell the receiver something, and record them."""
        originals = {} if lane.ahead is None else _originals(batch, lane.ahead.batch)
        has_unique_names = not isinstance(batch.layout, AddressedLayout)
        rows = []
        for row, (column, (name, new)) in enumerate(
            zip(columns_of(batch), self._rows_of(batch, lane.position), strict=True)
        ):
            if batch.values[row] in originals.get(column, ()):
                continue
            is_state = has_unique_names and item_at(batch.recurrence, row) is not Recurrence.PAST
            is_closing = name in self._hidden and _time_of(batch, row) >= self._invalid_ns[name]
            if is_closing or not (is_state and self._is_known(name, new, batch.kind)):
                rows.append(row)
            self._last[name] = new
        return rows

    def _is_known(self, name: str, new: _Row, kind: BatchKind) -> bool:
        """Return whether the receiver has the state in a row."""
        last = self._last.get(name)
        if last is None or last[0][0] != new[0][0] or not _repeats(new, last):
            return False
        started_at = self._started_at or self.configured_at
        if any(at is not None and last[0] <= at < new[0] for at in (started_at, self._unknown_at.get(name))):
            return False
        is_reloaded = last[1] is not new[1] and started_at is not None and last[0] > started_at
        return is_reloaded or (last[1] is new[1] and kind is not BatchKind.SCAN)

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
                lost_ns = self.lost_ns.get(point.name) or self.lost_ns.get(point.device)
                if lost_ns and point.name not in self._lost_before:
                    self._lost_before.add(point.name)
                    self._invalid_ns[point.name] = lost_ns
        return names

    def _rows_of(self, batch: Batch, position: Position) -> Iterator[tuple[str, _Row]]:
        layout, count = batch.layout, len(batch.values)
        names = self._names_of(layout)
        values, native = batch.with_last_values().values, expand_column(batch.native, count)
        rows = zip(repeat(position), repeat(layout), values, batch.quality_column(), native, strict=False)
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


def _repeats(new: _Row, last: _Row) -> bool:
    """Return whether a row differs from the last one at most in its time. Copies have no native flags."""
    flags = last[4] or 0
    return (
        new[2] == last[2]
        and q.of_value(new[3]) == q.of_value(last[3])
        and new[4] in (None, flags, flags % (1 << NATIVE_STATE_BITS))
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
