"""Fills the latest outage of a tag with stored events that arrive after its current value.

A station may send its current values before its event buffer, and a server's history is read after the
subscription is back. All times are monotonic.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from gateway.core.aggregates.time_functions import Times
from gateway.core.clock import NS_PER_S
from gateway.core.point import Value
from gateway.core.quality import LEVEL_MASK, Quality, of_value
from gateway.pipeline.journal.buckets import LONG_AGO_NS
from gateway.pipeline.journal.span_summary import is_outage
from gateway.pipeline.windows.backlogs import Backlogs
from gateway.pipeline.windows.running import RunningTag

EVENTS_MAX: Final = 100_000  # per tag, until the next result; further events count without a duration


class Event(NamedTuple):
    """A stored event."""

    at_ns: int
    value: Value
    quality: Quality


class Outage(msgspec.Struct):
    """A period in which one column had no value."""

    start_ns: int  # `LONG_AGO_NS`: since before the gateway started
    after_ns: int  # the time of the last value before it; an outage is often noticed late
    end_ns: int | None = None
    events: list[Event] = []

    def fill(self, tags: Sequence[RunningTag], apart_ns: int) -> None:
        """Add the events to the current spans. `apart_ns` is the wall clock minus the monotonic clock."""
        assert self.end_ns is not None
        self.events.sort(key=attrgetter("at_ns"))
        ends = [*(event.at_ns for event in self.events[1:]), self.end_ns]
        for tag in tags:
            from_ns = max(self.start_ns, tag.begins_ns)
            if tag.unknown_from_ns is not None:  # the previous run covered the time before this
                from_ns = max(from_ns, tag.unknown_from_ns - apart_ns)
            values, seconds, begins, recorded = [], [], [], []
            for (at_ns, value, quality), end_ns in zip(self.events, ends, strict=True):
                start_ns, is_inside = max(at_ns, from_ns), at_ns >= tag.begins_ns
                is_good = not of_value(quality) & LEVEL_MASK and (
                    value == value or tag.function.takes_anything
                )
                if is_good and (is_inside or end_ns > start_ns):
                    values.append(value)
                    seconds.append(max(0, end_ns - start_ns) / NS_PER_S)
                    begins.append((start_ns + apart_ns) / NS_PER_S)
                    recorded += [value] * is_inside
                if not is_good and end_ns > start_ns:
                    tag.mark_gap()
            if values:
                tag.merge_outage_state(tag.function.of(values, Times(seconds, begins), recorded))


class Outages:
    """The latest outage of each column of one source."""

    __slots__ = ("_latest", "_waiting", "backlogs", "first_scan_ns", "open", "unsplit")

    def __init__(self) -> None:
        self._latest: Final[dict[int, Outage | None]] = {}  # None: it has been filled
        self._waiting: list[tuple[int, Outage]] = []  # outages that have events
        self.open: Final[set[int]] = set()  # columns without a value now
        # (end, column) of outages whose end has not been aggregated yet
        self.unsplit: list[tuple[int, int]] = []
        self.first_scan_ns: int | None = None
        self.backlogs: Final = Backlogs()

    def adopt(self, old: Outages, columns: Mapping[int, int]) -> None:
        """Carry over the outages of another layout. `columns` maps new columns to those in `old`."""
        moved = {before: column for column, before in columns.items()}
        for before, column in moved.items():
            if before in old._latest:
                self._latest[column] = old._latest[before]
            elif old.first_scan_ns is not None:
                self._latest[column] = Outage(LONG_AGO_NS, LONG_AGO_NS, old.first_scan_ns)
        self._waiting += [(moved[before], outage) for before, outage in old._waiting if before in moved]
        self.open.update([moved[before] for before in old.open if before in moved])
        self.unsplit += [(end_ns, moved[before]) for end_ns, before in old.unsplit if before in moved]
        self.backlogs.open.update({moved[at]: item for at, item in old.backlogs.open.items() if at in moved})
        self.backlogs.lags.update({moved[at]: lag for at, lag in old.backlogs.lags.items() if at in moved})

    def record_value(self, column: int, at_ns: int, quality: Quality, *, previous_ns: int) -> None:
        """Record a current value. `previous_ns` is the time of the previous value, or `LONG_AGO_NS`."""
        is_first = previous_ns == LONG_AGO_NS
        if column not in self.open and (is_first or is_outage(quality)):
            self._latest[column] = Outage(LONG_AGO_NS if is_first else at_ns, previous_ns)
            self.open.add(column)
        if column in self.open and not is_outage(quality):
            outage = self._latest[column]
            assert outage is not None
            outage.end_ns = at_ns
            self.open.remove(column)
            if not is_first:
                self.unsplit.append((at_ns, column))

    def add_stored_event(self, column: int, event: Event) -> bool:
        """Keep a stored event for `pop_finished`. Return false if it does not belong to the latest outage."""
        if column not in self._latest and self.first_scan_ns is not None:
            self._latest[column] = Outage(LONG_AGO_NS, LONG_AGO_NS, self.first_scan_ns)
        outage = self._latest.get(column)
        if outage is None or event.at_ns < outage.after_ns or len(outage.events) >= EVENTS_MAX:
            return False
        if outage.end_ns is not None and event.at_ns >= outage.end_ns:
            return False
        if not outage.events:
            self._waiting.append((column, outage))
        outage.events.append(event)
        return True

    def pop_finished(self, until_ns: int) -> Iterator[tuple[int, Outage]]:
        """Yield each outage that has events and had ended by then, once, with its column."""
        waiting, self._waiting = self._waiting, []
        for column, outage in waiting:
            if outage.end_ns is None or outage.end_ns > until_ns:
                self._waiting.append((column, outage))
                continue
            if self._latest[column] is outage:
                self._latest[column] = None
            yield column, outage
