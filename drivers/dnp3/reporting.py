"""Events of the journal on their way to one master: entries in, events of one class into its buffer.

An entry is acknowledged once the master has confirmed every event of it. A class that the master does not ask
for fills its buffer and then waits on disk; it holds up no other class.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from drivers.dnp3.blocks import Block, blocks_of
from drivers.dnp3.shown import ServedPoint
from drivers.dnp3.timestamps import time_ms
from drivers.dnp3.wire.event_buffer import EventBuffer, Events
from drivers.dnp3.wire.terms import Flag
from gateway.core import quality as q
from gateway.core.batch import Batch, Kind
from gateway.core.bounded import Bound, Level
from gateway.core.point import Layout
from gateway.core.quality import Quality
from gateway.pipeline.flow.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outbox import Entry

WINDOW: Final = 1000  # events of one class in memory, for one master; the others are in the journal
EVENTS: Final = Bound(
    noun="dnp3_outstation_events",
    unit="events",
    what="unconfirmed events of one class that are in memory",
    beyond="further ones wait in the journal",
    lost="",
    labels=("server", "taker"),
    holds=("Reporter._pending",),
)
EventsOf: TypeAlias = Callable[[Layout], Mapping[int, tuple[ServedPoint, ...]]]
"""Where the points of a layout show, by column: the journal also has layouts of configurations before."""

_BINARY: Final = frozenset({2, 4})
_RELATIVE: Final = 3  # their variation whose time can say that the clock was not synchronised
_UNTIMED: Final = MappingProxyType(
    {
        (2, 2): 1, (2, 3): 1, (4, 2): 1, (4, 3): 1, (11, 2): 1,
        (22, 5): 1, (22, 6): 2, (23, 5): 1, (23, 6): 2,
        (32, 3): 1, (32, 4): 2, (32, 7): 5, (32, 8): 6, (33, 3): 1, (33, 4): 2, (33, 7): 5, (33, 8): 6,
        (42, 3): 1, (42, 4): 2, (42, 7): 5, (42, 8): 6,
    }
)  # fmt: skip
"""The same without a time, where none is known."""
_STEP_NS: Final = (
    1_000_000_000  # by how much less the clock's distance to running time changes where nobody set it
)


class MastersTime(msgspec.Struct, frozen=True):
    """What a master said the time was, for as long as nothing better is known."""

    said_ns: int  # since 1970
    wall_ns: int  # what our own clock said then
    at_ns: int  # monotonic

    def corrected(self, wall_ns: int, monotonic_ns: int) -> int | None:
        """A time of our clock by the master's; None where ours was set in between, or started anew."""
        step_ns = (wall_ns - monotonic_ns) - (self.wall_ns - self.at_ns)
        return None if abs(step_ns) > _STEP_NS else self.said_ns + monotonic_ns - self.at_ns


class _Told(NamedTuple):
    events: Events
    event_class: int
    only_last: bool  # then it is one event


class Reporter:
    """One class of events, as configured, for one master, which may have assigned some to another."""

    def __init__(
        self,
        event_class: int,
        buffer: EventBuffer,
        *,
        events_of: EventsOf,
        class_of: Callable[[ServedPoint], int],
        deadband_of: Callable[[ServedPoint], float],
        changes: Callable[[], int],
        now_ns: Callable[[], int],
        wake: Callable[[], None],
    ) -> None:
        """`class_of`: class 0 wants no events. `changes()`: is another once one of these two says another.

        `wake()`: `fill` may find something now.
        """
        self.feed: Final = DeliveryQueue(wake)
        self.masters_time: MastersTime | None = None
        self._class: Final = event_class
        self._buffer: Final = buffer
        self._events_of: Final = events_of
        self._class_of: Final = class_of
        self._deadband_of: Final = deadband_of
        self._changes: Final = changes
        self._now_ns: Final = now_ns
        self._pending: deque[_Told] = deque()  # the rest of one entry
        self._last: dict[ServedPoint, tuple[object, int]] = {}  # of points with a deadband
        self._blocks: dict[Layout, tuple[tuple[int, ...] | None, tuple[Block, ...]]] = {}  # of the last batch
        self._seen = changes()
        self._lost = 0

    def level(self, taker: str) -> Level:
        """How many are in memory."""
        pending = sum(len(one.events.points) for one in self._pending)
        depth = WINDOW - self._buffer.capacity(self._class) + pending
        return EVENTS.at(depth, WINDOW, 0, taker)

    def load(self) -> None:
        """Without a master: have the first events at hand for it, and leave all others on disk."""
        self.fill()
        if self._pending or self._buffer.capacity(self._class) <= 0:
            self.feed.offline()

    def fill(self) -> None:
        """Give the buffer as much as it has room for."""
        buffer, number = self._buffer, self._class
        if (lost := self.feed.lost) != self._lost:
            if lost > self._lost:
                buffer.note_loss(number)
            self._lost = lost
        now_ns = self._now_ns()
        while True:
            if not self._pending:
                entry = self.feed.take() if buffer.capacity(number) > 0 else None
                if entry is None:
                    break
                self._begin(entry)
                continue
            events, event_class, only_last = self._pending.popleft()
            room = buffer.capacity(event_class)
            if room < len(events.points):
                self._pending.appendleft(_Told(events.part(max(0, room)), event_class, only_last))
                if room <= 0:
                    break
                events = events.part(0, room)
                _entry(events).waiting += 1  # for the rest
            if only_last:
                done(buffer.replace(event_class, events, now_ns))
            else:
                buffer.add(event_class, (events,), now_ns)
        if self._pending or self.feed.is_behind or self.feed.window:
            buffer.elsewhere.add(number)
        else:
            buffer.elsewhere.discard(number)

    def _begin(self, entry: Entry) -> None:
        """Its events are pending from now on. One that nobody wants any more is done with."""
        told = list(self._told(entry))
        self._pending += told
        entry.waiting = len(told) + 1
        done((entry,))

    def _told(self, entry: Entry) -> Iterator[_Told]:
        batch = entry.batch
        if not batch.values:
            return
        has_one_time = not isinstance(batch.source_time_ns, tuple) and not isinstance(
            batch.time_quality, tuple
        )
        time_ms, time_quality = self._time_of(batch, 0)
        for block in self._blocks_of(batch):
            flags, values = block.said(batch)
            places = self._moved(batch, block, flags)
            group, variation = block.first.family.events, block.first.event_variation
            if not places:
                continue
            if has_one_time and variation:
                kind = _kind(group, variation, time_quality)
                points: Sequence[int] = block.points
                if len(places) < len(points):
                    points, flags, values = ([one[at] for at in places] for one in (points, flags, values))
                times = (time_ms,) * len(places)
                found = [Events(group, kind[0], points, flags, values, times, entry, kind[1])]
            else:
                found = list(self._each(entry, block, flags, values, places))
            if block.first.only_last:
                found = [events.part(at, at + 1) for events in found for at in range(len(events.points))]
            for events in found:
                yield _Told(events, block.event_class, block.first.only_last)

    def _moved(self, batch: Batch, block: Block, flags: Sequence[int]) -> Sequence[int]:
        """Which of a block are worth an event: all, where none has a deadband."""
        if block.deadbands is None:
            return range(len(block.rows))
        rows = enumerate(zip(block.shown, block.rows, flags, block.deadbands, strict=True))
        return [
            place
            for place, (one, row, own, deadband) in rows
            if not deadband or self._has_moved(one, batch.values[row], own, deadband)
        ]

    def _each(
        self, entry: Entry, block: Block, flags: Sequence[int], values: Sequence[Any], places: Sequence[int]
    ) -> Iterator[Events]:
        """Events that each have a time of their own, or are strings of any length."""
        batch, group = entry.batch, block.first.family.events
        found = []
        for place in places:
            one, value = block.shown[place], values[place]
            variation = one.event_variation
            if not variation:
                if not flags[place] & Flag.ONLINE:
                    continue  # a string that is not there: it has no flags that could say so
                variation = len(value)
            time_ms, time_quality = self._time_of(batch, block.rows[place])
            kind = _kind(group, variation, time_quality)
            found.append((kind, one.index, flags[place], value, time_ms))
        for (variation, is_synchronized), alike in groupby(found, key=itemgetter(0)):
            _, points, own_flags, own_values, times = zip(*alike, strict=True)
            yield Events(group, variation, points, own_flags, own_values, times, entry, is_synchronized)

    def _blocks_of(self, batch: Batch) -> tuple[Block, ...]:
        """Compiled once for as long as batches of a layout have the same points."""
        if (changes := self._changes()) != self._seen:
            self._seen = changes
            self._blocks.clear()
            self._last = {one: last for one, last in self._last.items() if self._deadband_of(one)}
        columns, known = self._blocks.get(batch.layout, ((), ()))
        if columns != batch.columns:
            known = blocks_of(
                self._events_of(batch.layout),
                range(len(batch.values)) if batch.columns is None else batch.columns,
                class_of=lambda one: self._class_of(one) if one.event_class == self._class else 0,
                deadband_of=self._deadband_of,
            )
            self._blocks[batch.layout] = (batch.columns, known)
        return known

    def _has_moved(self, one: ServedPoint, value: object, flags: int, deadband: float) -> bool:
        last, last_flags = self._last.get(one, (None, -1))
        if (
            flags == last_flags
            and isinstance(value, int | float)
            and isinstance(last, int | float)
            and abs(value - last) <= deadband
        ):
            return False
        self._last[one] = (value, flags)
        return True

    def _time_of(self, batch: Batch, row: int) -> tuple[int, Quality]:
        """When it was so, in ms, and how good that is.

        A value that was read has the time of reading, which is ours; an event whose device gave none has the
        time at which it came in.
        """
        times, quality = batch.source_time_ns, batch.time_quality
        own = times[row] if isinstance(times, tuple) else times
        own_quality = quality[row] if isinstance(quality, tuple) else quality
        if own is not None:
            return time_ms(own), own_quality
        if batch.dated_ns is not None:
            return time_ms(batch.dated_ns), own_quality
        if self.masters_time is not None and own_quality & q.CLOCK_NOT_SYNCHRONISED:
            corrected = self.masters_time.corrected(batch.received_ns, batch.monotonic_ns)
            if corrected is not None:
                return time_ms(corrected), q.GOOD
        quality = own_quality if batch.kind is not Kind.EVENT else q.worst(own_quality, _CAME_IN)
        return time_ms(batch.received_ns), quality


_CAME_IN: Final = q.UNCERTAIN | q.SUBSTITUTED


def _kind(group: int, variation: int, time_quality: Quality) -> tuple[int, bool]:
    """The variation that says how good a time is, and whether its clock was synchronised."""
    if q.is_good(time_quality):
        return variation, True
    if q.is_bad(time_quality):
        variation = _UNTIMED.get((group, variation), variation)
    elif group in _BINARY and (group, variation) in _UNTIMED:
        variation = _RELATIVE
    return variation, False


def done(tokens: Iterable[object]) -> None:
    """The master has these events, or needs them no more: entries are acknowledged with their last one."""
    for entry in tokens:
        assert isinstance(entry, Entry)
        entry.waiting -= 1
        if not entry.waiting:
            entry.acknowledge()


def _entry(events: Events) -> Entry:
    assert isinstance(events.token, Entry)
    return events.token
