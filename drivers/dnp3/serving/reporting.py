"""Converts journal entries into DNP3 events of one class and fills one master's event buffer.

An entry is acknowledged once the master has confirmed all its events. A class that the master does not poll
fills its buffer and then waits on disk, without blocking the other classes. Status events have their own room
in the buffer, so that measurements of the same class do not block them either.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeAlias

from drivers.dnp3.serving.blocks import Block, split_into_blocks
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.timestamps import Zone
from drivers.dnp3.wire.event_buffer import EventBuffer, Events, Rank
from drivers.dnp3.wire.terms import Flag
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchKind, columns_of
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.health.accounting import DropReason
from gateway.core.point import Layout
from gateway.core.quality import Quality
from gateway.kit.centre_time import CentreTime
from gateway.pipeline.flow.outboxes.addressed_layout import AddressedLayout
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.server_feed import ServerFeed

WINDOW: Final = 1000  # events in memory per class and master; the rest stay in the journal
EVENTS: Final = QueueLimit(
    noun="dnp3_outstation_events",
    unit="events",
    what="unconfirmed events of one class in memory",
    beyond="further events wait in the journal",
    lost="",
    labels=("server", "taker"),
    holds=("Reporter._pending",),
)
EventsOf: TypeAlias = Callable[[Layout], Mapping[int, tuple[ServedPoint, ...]]]
"""A function that maps a layout's columns to served points.

The journal may hold layouts from earlier configurations.
"""

_BINARY: Final = frozenset({2, 4})
_RELATIVE: Final = 3  # relative-time variation, which can flag an unsynchronised clock
_UNTIMED: Final = MappingProxyType(
    {
        (2, 2): 1, (2, 3): 1, (4, 2): 1, (4, 3): 1, (11, 2): 1,
        (22, 5): 1, (22, 6): 2, (23, 5): 1, (23, 6): 2,
        (32, 3): 1, (32, 4): 2, (32, 7): 5, (32, 8): 6, (33, 3): 1, (33, 4): 2, (33, 7): 5, (33, 8): 6,
        (42, 3): 1, (42, 4): 2, (42, 7): 5, (42, 8): 6,
    }
)  # fmt: skip
"""The untimed variation for each timed (group, variation), used when the time is unknown."""


class _PendingEvents(NamedTuple):
    events: Events
    event_class: int
    only_last: bool  # if set, `events` holds a single event


class Reporter:
    """Reports the events of one configured class to one master, which may have reassigned some points to
    other classes.
    """

    def __init__(
        self,
        event_class: int,
        buffer: EventBuffer,
        *,
        events_of: EventsOf,
        class_of: Callable[[ServedPoint], int],
        deadband_of: Callable[[ServedPoint], float],
        changes: Callable[[], int],
        zone: Zone,
        now_ns: Callable[[], int],
        wake: Callable[[], None],
    ) -> None:
        """`class_of` returns a point's class, or 0 for no events.

        `changes()` returns a counter that changes whenever the results of these functions do. `wake()` is
        called when `fill` may have new events.
        """
        self.feed: Final = ServerFeed(wake)
        self.masters_time: CentreTime | None = None
        self._class: Final = event_class
        self._buffer: Final = buffer
        self._events_of: Final = events_of
        self._class_of: Final = class_of
        self._deadband_of: Final = deadband_of
        self._changes: Final = changes
        self._zone: Final = zone
        self._now_ns: Final = now_ns
        self._rank: Final = Rank.FIRST if event_class == 1 else Rank.OTHER  # of what is not urgent
        # by rank: the remaining events of the current entry
        self._pending: Final[list[deque[_PendingEvents]]] = [deque() for _ in Rank]
        # last reported (value, flags) of points with a deadband
        self._last: dict[ServedPoint, tuple[object, int]] = {}
        # cached for the last batch of each layout
        self._blocks: dict[Layout, tuple[tuple[int, ...] | None, tuple[Block, ...]]] = {}
        self._seen = changes()
        self._served_columns: Final[dict[Layout, frozenset[int]]] = {}
        self._lost = 0, 0  # records that the journal has lost, and overflows of devices

    def level(self, consumer: str) -> QueueLevel:
        """Return the number of events in memory."""
        depth = max(
            WINDOW
            - self._buffer.capacity(self._class, rank)
            + sum(len(item.events.points) for item in self._pending[rank])
            for rank in (Rank.STATUS, self._rank)
        )
        return EVENTS.at(depth, WINDOW, 0, consumer)

    def clear(self) -> None:
        """Discard the events that were taken, because the feed starts again."""
        for pending in self._pending:
            pending.clear()

    def load(self) -> None:
        """Preload the buffer while the master is offline, and leave the remaining events on disk."""
        if may_preload := all(outbox.may_preload for outbox in self.feed.outboxes()):
            self.fill()
        is_full = any(self._buffer.capacity(self._class, rank) <= 0 for rank in Rank)
        if not may_preload or is_full or any(self._pending):
            self.feed.offline()

    def fill(self) -> None:
        """Move events from the journal into the buffer until it is full."""
        buffer, number = self._buffer, self._class
        if (lost := (self.feed.lost, self.feed.overflows)) != self._lost:
            if lost[0] > self._lost[0] or lost[1] > self._lost[1]:
                buffer.record_loss(number)
            self._lost = lost
        self.fill_status()
        self._fill(self._rank, self.feed.take_other)
        if any(self._pending) or self.feed.is_behind or self.feed.window:
            buffer.elsewhere.add(number)
        else:
            buffer.elsewhere.discard(number)

    def fill_status(self) -> None:
        """Like `fill`, for status events only."""
        self._fill(Rank.STATUS, self.feed.take_urgent)

    def _fill(self, rank: Rank, take: Callable[[], DeliveryEntry | None]) -> None:
        buffer, pending = self._buffer, self._pending[rank]
        while True:
            if not pending:
                entry = take() if buffer.capacity(self._class, rank) > 0 else None
                if entry is None:
                    return
                if self.feed.is_new_period:
                    self._last.clear()
                self._queue_entry(entry, pending)
                continue
            events, event_class, only_last = pending.popleft()
            free = buffer.capacity(event_class, rank)
            if free < len(events.points):
                pending.appendleft(_PendingEvents(events.part(max(0, free)), event_class, only_last))
                if free <= 0:
                    return
                events = events.part(0, free)
                _entry(events).waiting += 1  # for the remainder
            if only_last:
                release_events(buffer.replace(event_class, events, self._now_ns(), rank), DropReason.THINNED)
            else:
                buffer.add(event_class, (events,), self._now_ns(), rank)

    def _queue_entry(self, entry: DeliveryEntry, pending: deque[_PendingEvents]) -> None:
        """Put the events of an entry into the empty `pending`. Without any, it is finished immediately."""
        if (changes := self._changes()) != self._seen:
            self._seen = changes
            self._blocks.clear()
            self._served_columns.clear()
            self._last = {served: last for served, last in self._last.items() if self._deadband_of(served)}
        if entry.is_historical and not self._serves_all(entry.batch):
            entry.drop_part(DropReason.NOT_CONFIGURED)
        pending += self._events_of_entry(entry)
        entry.waiting = len(pending) + 1
        release_events((entry,))

    def _serves_all(self, batch: Batch) -> bool:
        """Return whether each value, possibly of an earlier configuration, has a point in this class."""
        columns = self._served_columns.get(batch.layout)
        if columns is None:
            columns = self._served_columns[batch.layout] = frozenset(
                column
                for column, points in self._events_of(batch.layout).items()
                if any(self._reports(point, batch.layout) for point in points)
            )
        return columns.issuperset(columns_of(batch))

    def _reports(self, point: ServedPoint, layout: Layout) -> bool:
        """Return whether a point's events come from this feed. Earlier ones do after a change of class."""
        return point.event_class == self._class or isinstance(layout, AddressedLayout)

    def _events_of_entry(self, entry: DeliveryEntry) -> Iterator[_PendingEvents]:
        batch = entry.batch.with_last_values()
        if not batch.values:
            return
        has_common_time = not isinstance(batch.source_time_ns, tuple) and not isinstance(
            batch.time_quality, tuple
        )
        time_ms, time_quality = self._event_time(batch, 0)
        for block in self._blocks_of(batch):
            flags, values = block.flags_and_values(batch)
            positions = self._changed_positions(batch, block, flags)
            group, variation = block.first.family.events, block.first.event_variation
            if not positions:
                continue
            if has_common_time and variation:
                kind = _variation_for_time(group, variation, time_quality)
                points: Sequence[int] = block.points
                if len(positions) < len(points):
                    points, flags, values = (
                        [column[at] for at in positions] for column in (points, flags, values)
                    )
                times = (time_ms,) * len(positions)
                produced = [Events(group, kind[0], points, flags, values, times, entry, kind[1])]
            else:
                produced = list(self._individual_events(entry, block, flags, values, positions))
            if block.first.only_last:
                produced = [
                    events.part(at, at + 1) for events in produced for at in range(len(events.points))
                ]
            for events in produced:
                yield _PendingEvents(events, block.event_class, block.first.only_last)

    def _changed_positions(self, batch: Batch, block: Block, flags: Sequence[int]) -> Sequence[int]:
        """Return the positions in a block that generate an event: all, except those within their deadband.

        A snapshot passes, because the master may have another value, such as the partner's.
        """
        if block.deadbands is None:
            return range(len(block.rows))
        if batch.kind is BatchKind.SNAPSHOT:
            for served in block.shown:
                self._last.pop(served, None)
        rows = enumerate(zip(block.shown, block.rows, flags, block.deadbands, strict=True))
        return [
            position
            for position, (served, row, point_flags, deadband) in rows
            if not deadband or self._has_moved(served, batch.values[row], point_flags, deadband)
        ]

    def _individual_events(
        self,
        entry: DeliveryEntry,
        block: Block,
        flags: Sequence[int],
        values: Sequence[Any],
        positions: Sequence[int],
    ) -> Iterator[Events]:
        """Yield events that have individual timestamps, or are strings of varying length."""
        batch, group = entry.batch, block.first.family.events
        produced = []
        for position in positions:
            served, value = block.shown[position], values[position]
            variation = served.event_variation
            if not variation:
                if not flags[position] & Flag.ONLINE:
                    continue  # skip: strings have no flags to mark them offline
                variation = len(value)
            time_ms, time_quality = self._event_time(batch, block.rows[position])
            kind = _variation_for_time(group, variation, time_quality)
            produced.append((kind, served.index, flags[position], value, time_ms))
        for (variation, is_synchronized), alike in groupby(produced, key=itemgetter(0)):
            _, points, own_flags, own_values, times = zip(*alike, strict=True)
            yield Events(group, variation, points, own_flags, own_values, times, entry, is_synchronized)

    def _blocks_of(self, batch: Batch) -> tuple[Block, ...]:
        """Return the blocks of a batch, cached while the layout's batches have the same columns."""
        columns, blocks = self._blocks.get(batch.layout, ((), ()))
        if columns != batch.columns:
            blocks = split_into_blocks(
                self._events_of(batch.layout),
                range(len(batch.values)) if batch.columns is None else batch.columns,
                class_of=lambda served: self._class_of(served) if self._reports(served, batch.layout) else 0,
                deadband_of=self._deadband_of,
            )
            self._blocks[batch.layout] = (batch.columns, blocks)
        return blocks

    def _has_moved(self, served: ServedPoint, value: object, flags: int, deadband: float) -> bool:
        last, last_flags = self._last.get(served, (None, -1))
        if (
            flags == last_flags
            and isinstance(value, int | float)
            and isinstance(last, int | float)
            and abs(value - last) <= deadband
        ):
            return False
        self._last[served] = (value, flags)
        return True

    def _event_time(self, batch: Batch, row: int) -> tuple[int, Quality]:
        """Return a value's event time in ms and the quality of that time.

        Without a source timestamp, a polled value gets the time it was read, and an event the time it was
        received.
        """
        times, quality = batch.source_time_ns, batch.time_quality
        source_ns = times[row] if isinstance(times, tuple) else times
        time_quality = quality[row] if isinstance(quality, tuple) else quality
        time_ns = batch.time_ns(source_ns)
        if source_ns is not None or time_quality & q.DATED_LATER:
            return self._zone.write(time_ns), time_quality
        if self.masters_time is not None and time_quality & q.CLOCK_NOT_SYNCHRONISED:
            corrected = self.masters_time.convert(time_ns, batch.monotonic_ns)
            if corrected is not None:
                return self._zone.write(corrected), q.GOOD
        quality = (
            time_quality
            if batch.kind is not BatchKind.EVENT
            else q.worst(time_quality, _RECEIVE_TIME_QUALITY)
        )
        return self._zone.write(time_ns), quality


_RECEIVE_TIME_QUALITY: Final = q.UNCERTAIN | q.SUBSTITUTED


def _variation_for_time(group: int, variation: int, time_quality: Quality) -> tuple[int, bool]:
    """Return the variation that best conveys the time quality, and whether the clock was synchronised."""
    if q.is_good(time_quality):
        return variation, True
    if q.is_bad(time_quality):
        variation = _UNTIMED.get((group, variation), variation)
    elif group in _BINARY and (group, variation) in _UNTIMED:
        variation = _RELATIVE
    return variation, False


def release_events(tokens: Iterable[object], dropped: DropReason | None = None) -> None:
    """Release events that were confirmed or `dropped`. An entry is finished with its last event."""
    for entry in tokens:
        assert isinstance(entry, DeliveryEntry)
        if dropped is not None:
            entry.drop_part(dropped)
        entry.waiting -= 1
        if not entry.waiting:
            entry.delivered()


def _entry(events: Events) -> DeliveryEntry:
    assert isinstance(events.token, DeliveryEntry)
    return events.token
