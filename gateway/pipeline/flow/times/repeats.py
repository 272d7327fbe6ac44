"""Decides, once for calculated tags and windows, which readings a device or a broker sends again.

Only a device time or the retained flag is proof. A *repeat* has the time and value of one of its tag's last
events. Devices other than stations may send equal readings within a tick of their clock, so theirs are
repeats only when they return from an outage. A measurement that then predates the newest one is *older*.
Without a time, it is *probably older* if it then repeats an earlier value, or is retained and lower.
So is a lower reading with an earlier time at any other moment.
"""

from __future__ import annotations

import zlib
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple, TypeAlias

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, STALE, Quality, of_value
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.instants import is_state
from gateway.pipeline.flow.reporting.batch_rows import item_at, select_rows
from gateway.pipeline.flow.times.device_clock import OFFSET_MAX_NS
from gateway.pipeline.flow.times.source_times import TimePolicy

EVENTS_KEPT: Final = 24  # of each tag: twice the frames that a station usually leaves unacknowledged
RETURN_NS: Final = 10 * NS_PER_S  # after a return; later, an older time means that the clock was set back
_EVENTS: Final = "last events"  # `value` has their digests, and `span_ns` the time of the last one
_DIGEST_LENGTH: Final = 9
_OUT: Final = 1 << 63
_Event: TypeAlias = tuple[int, tuple[Value, Quality]]  # with its device time
_HISTORY: Final = BatchCause.HISTORY  # looking up an enum member is slow in Python 3.11
_EVENT: Final = BatchCause.EVENT
_SCAN: Final = BatchKind.SCAN


class Repeated(NamedTuple):
    """The repeats among the rows of a batch."""

    rows: Collection[int]
    current: Collection[int]  # those that repeat their tag's newest reading, and so end its outage
    skipped: Collection[int]  # by calculated tags: all of a station, and otherwise those not in `current`

    def for_windows(self, batch: Batch) -> Iterator[Batch]:
        """Yield the new rows, and the current repeats as values that are no readings."""
        if self.current:
            again = select_rows(batch, sorted(self.current))
            again.is_repeated = True
            yield again
        if (new := without_rows(batch, self.rows)) is not None:
            yield new


def without_rows(batch: Batch, rows: Collection[int]) -> Batch | None:
    """Return the other rows of a batch, if there are any."""
    others = sorted(set(range(len(batch.values))).difference(rows))
    return select_rows(batch, others) if others else None


class _LastEvents:
    """The last events of one tag. Their digests are calculated only for a comparison or a save."""

    __slots__ = (
        "digests",
        "is_station",
        "key",
        "last_ns",
        "newest",
        "newest_ns",
        "pending",
        "returned",
        "returning_ns",
        "top_ns",
        "undated",
    )

    def __init__(self, key: str) -> None:
        self.key: Final = key
        self.is_station = False
        self.digests = ""
        self.pending: Final[deque[_Event]] = deque(maxlen=EVENTS_KEPT)
        self.last_ns = self.newest_ns = 0  # of the last event, and of the current reading
        self.newest: Value = None  # the value at `newest_ns`
        self.returned: Value = None  # the last one since the outage that was no newer
        self.undated: tuple[float, ...] = ()  # the last measurements, if the device dates none
        self.top_ns = 0  # no event was later
        self.returning_ns = _OUT  # monotonic: until when it may send older readings

    def has(self, event: _Event) -> bool:
        digests, digest = self._all_digests(), _digest(event)
        # With a coarse clock, an earlier event of the same time can be the start of another pulse.
        return digests.endswith(digest) or (digest in digests and event[0] != self.last_ns)

    def has_lost_its_time(self, batch: Batch, value: Value) -> bool:
        """Return whether a value from before the outage has returned, and `Timeline` has changed its time."""
        if batch.monotonic_ns >= self.returning_ns or self.is_station or batch.kind is _SCAN:
            return False
        return value is not None and value in (self.newest, self.returned)

    def _all_digests(self) -> str:
        self.digests = "".join([self.digests, *map(_digest, self.pending)])[-EVENTS_KEPT * _DIGEST_LENGTH :]
        self.pending.clear()
        return self.digests

    def count(self) -> Count:
        if self.is_station:
            return Count(self.key, _EVENTS, self._all_digests(), span_ns=self.last_ns)
        last = _digest(self.pending[-1]) if self.pending else self.digests[-_DIGEST_LENGTH:]
        return Count(self.key, _EVENTS, last, span_ns=self.last_ns)


class Repeats:
    """Follows the tags of devices whose readings are counted or added."""

    def __init__(self) -> None:
        self.watched: dict[Layout, dict[int, _LastEvents]] = {}  # by column
        self.older: Final[dict[str, Value]] = {}  # the tags whose current value is an older reading
        self.probably_older: Final[set[str]] = set()
        self._tags: dict[str, _LastEvents] = {}  # by key
        self._unsaved: Final[dict[_LastEvents, None]] = {}

    def restore(self, counts: Iterable[Count], wall_ns: int) -> None:
        """Continue from the records of the previous run. Call it before `watch`."""
        for count in counts:
            if count.of == _EVENTS and count.tag not in self._tags:
                events = self._tags[count.tag] = _LastEvents(count.tag)
                events.digests, events.last_ns = str(count.value), count.span_ns or 0
                events.newest_ns, events.top_ns = events.last_ns, max(events.last_ns, wall_ns + OFFSET_MAX_NS)

    def watch(self, names: Collection[str], policies: Mapping[Layout, TimePolicy]) -> None:
        """Follow these tags, and forget all others."""
        before, self._tags, self.watched = self._tags, {}, {}
        for layout, policy in policies.items():
            is_buffered = policy.replays_events or policy.sends_backlog_first
            if is_buffered or policy.is_always_current or policy.has_messages:
                for column, point in enumerate(layout.points):
                    if point.name in names:
                        key = point.name.replace("/", " ")  # with a slash, it would be taken for a total
                        events = self._tags[key] = before.get(key) or _LastEvents(key)
                        events.is_station = is_buffered and not policy.is_always_current
                        self.watched.setdefault(layout, {})[column] = events
        for name in self.older.keys() - set(names):
            del self.older[name]
        self.probably_older.intersection_update(names)

    def check(self, batch: Batch) -> Repeated | None:
        """Record a batch of a watched layout, bring `older` up to date, and return its repeats, if any."""
        watched, times, qualities = self.watched[batch.layout], batch.source_time_ns, batch.quality
        is_past, repeats, current = batch.cause is _HISTORY, list[int](), list[int]()
        rows = zip(watched, watched, strict=True) if batch.columns is None else enumerate(batch.columns)
        for row, column in rows:
            if (events := watched.get(column)) is None:
                continue
            value, time_ns = batch.values[row], times[row] if isinstance(times, tuple) else times
            quality = of_value(item_at(qualities, row)) if qualities else 0
            if time_ns is None and not events.last_ns:  # its device dates nothing
                if not is_past:
                    self._order_undated(events, batch, column, value, quality)
                if not batch.is_retained:
                    continue
            elif self.probably_older or (time_ns is not None and time_ns < events.newest_ns):
                self._order_dated(events, batch, column, value, time_ns)
            if time_ns is not None:
                is_repeat = self._is_repeat(events, batch, (time_ns, (value, quality)))
            else:
                is_repeat = batch.is_retained or events.has_lost_its_time(batch, value)
            if is_repeat:
                repeats.append(row)
                is_newest = (
                    time_ns == events.newest_ns if time_ns else batch.is_retained or value == events.newest
                )
                current += [row] if is_newest and not is_past else []
            if not is_past and (quality or events.returning_ns or self.older):
                self._order(events, batch, column, value, quality, time_ns)
            elif not is_past and time_ns is not None:
                events.newest_ns, events.newest = time_ns, value
        if not repeats:
            return None
        is_station = next(iter(watched.values())).is_station
        return Repeated(repeats, current, repeats if is_station else set(repeats).difference(current))

    def _is_repeat(self, events: _LastEvents, batch: Batch, event: _Event) -> bool:
        """Return whether a reading is a repeat, and remember it otherwise."""
        if event[0] > events.top_ns:
            events.top_ns = event[0]
        elif batch.kind is _SCAN or (events.is_station and batch.cause not in {_EVENT, _HISTORY}):
            return False  # a scan or a response is a reading, even of an unchanged value
        elif (
            events.is_station or batch.is_retained or batch.monotonic_ns < events.returning_ns
        ) and events.has(event):
            return True
        events.pending.append(event)
        events.last_ns = event[0]
        if events.is_station:
            self._unsaved[events] = None
        return False

    def _order_dated(
        self, events: _LastEvents, batch: Batch, column: int, value: Value, time_ns: int | None
    ) -> None:
        """Doubt a lower reading with an earlier time, until another one follows. `_order` has the returns."""
        point, newest = batch.layout.points[column], events.newest
        if batch.cause is _HISTORY:
            return
        is_lower = isinstance(value, int | float) and isinstance(newest, int | float) and value < newest
        is_earlier = time_ns is not None and time_ns < events.newest_ns
        if is_lower and is_earlier and batch.monotonic_ns >= events.returning_ns and not is_state(point):
            self.probably_older.add(point.name)
        elif value != newest or time_ns not in {None, events.newest_ns}:
            self.probably_older.discard(point.name)

    def _order_undated(
        self, events: _LastEvents, batch: Batch, column: int, value: Value, quality: Quality
    ) -> None:
        """Record the new current value of a tag whose device dates nothing."""
        point, earlier, now_ns = batch.layout.points[column], events.undated, batch.monotonic_ns
        if quality & BAD or (quality & STALE and not batch.is_retained):
            events.returning_ns = _OUT
            return
        if not isinstance(value, int | float) or is_state(point):
            return
        is_returning = now_ns < events.returning_ns and batch.cause is _EVENT
        events.returning_ns = min(events.returning_ns, now_ns + RETURN_NS)
        newest = earlier[-1] if earlier else value
        if value != newest and (value < newest if batch.is_retained else is_returning and value in earlier):
            self.probably_older.add(point.name)
        else:
            self.probably_older.discard(point.name)
            if value != newest or not earlier:
                events.undated, events.returning_ns = (*earlier[1 - EVENTS_KEPT :], value), 0

    def _order(
        self,
        events: _LastEvents,
        batch: Batch,
        column: int,
        value: Value,
        quality: Quality,
        time_ns: int | None,
    ) -> None:
        """Record a tag's new current value during or after an outage."""
        point, now_ns = batch.layout.points[column], batch.monotonic_ns
        if quality & BAD:
            events.returning_ns, events.returned = _OUT, None
        elif time_ns is None:
            if self.older.get(point.name) != value:  # or the gateway has repeated it
                self.older.pop(point.name, None)
                is_back = events.is_station or now_ns >= events.returning_ns
                events.returning_ns = 0 if is_back else min(events.returning_ns, now_ns + RETURN_NS)
        elif time_ns <= events.newest_ns and now_ns < events.returning_ns:
            events.returning_ns, events.returned = min(events.returning_ns, now_ns + RETURN_NS), value
            if time_ns < events.newest_ns and not is_state(point):
                self.older[point.name] = value
            else:
                self.older.pop(point.name, None)
        elif time_ns > events.newest_ns or self.older.get(point.name) != value:
            events.newest_ns, events.newest, events.returning_ns = time_ns, value, 0
            self.older.pop(point.name, None)
        if quality & STALE:
            events.returning_ns = _OUT

    def counts(self) -> list[Count]:
        """Return the records by which the next run recognises what this one has seen."""
        return [events.count() for events in self._tags.values() if events.last_ns]

    def take_unsaved(self) -> list[Count]:
        """Return the records of stations that have changed since the last call."""
        counts = [events.count() for events in self._unsaved]
        self._unsaved.clear()
        return counts


def _digest(event: _Event) -> str:
    return f"{zlib.crc32(ascii(event).encode()):08x} "
