"""Turns the responses to the scans and named reads of one layout into batches."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from gateway.core import quality as q
from gateway.core.batch import PART_NS, Batch, ScanPart
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.values.limit import Limit
from gateway.kit.device_health import DeviceHealth
from gateway.kit.reading import Cell, Joiner, Reading
from gateway.kit.reading_checks import ReadingChecker
from gateway.kit.watches import Watches

_TICK_NS: Final = 1_000_000  # the resolution of times in most payloads


class PolledLayout:
    """The polling state of one layout. A scan and a named read of it may be in progress together."""

    def __init__(
        self, layout: Layout, every_ns: int, health: DeviceHealth, limits: Mapping[int, Limit] | None
    ) -> None:
        self.layout: Final = layout
        self.every_ns: Final = every_ns
        self.health: Final = health
        self.limits: Final = limits
        self.watches: Final = Watches()
        self.checker: Final = ReadingChecker(layout)
        self.joiner: Final = Joiner(len(layout))
        self.reads: Final[list[Responses]] = []  # in progress
        self.reason = ""
        self.is_requested = False  # another scan must follow the one in progress
        self.is_lost = False  # all values are marked as lost, or will be when storage accepts that
        self.named: set[int] | None = None  # the columns of the next named read, while a task serves them
        self.response_count = 0
        self.took_ns = 0  # the duration of the last scan, including its time in the queue
        self.batch_ns = -1  # monotonic time of the last batch

    def lost(self, *, received_ns: int, monotonic_ns: int) -> Batch:
        """Return a batch that marks all values as bad because the device does not respond."""
        self.batch_ns = monotonic_ns
        return Batch(
            layout=self.layout, values=(None,) * len(self.layout), quality=q.BAD | q.COMM_LOST,
            received_ns=received_ns, monotonic_ns=monotonic_ns,
        )  # fmt: skip


class Responses:
    """The responses to one scan, or to one read of named `columns`."""

    def __init__(self, polled: PolledLayout, columns: tuple[int, ...] | None, clock: Clock) -> None:
        self.polled: Final = polled
        self.columns: Final = columns
        self.started_ns: Final = clock.monotonic_ns()
        self.missing = len(polled.layout if columns is None else columns)  # values that are still expected
        self.reason = ""
        self.is_closed = False
        self.is_rejected = False  # the device responded with a rejection
        self.has_published = False
        self.is_paused = False  # a batch was discarded because storage is full
        self.timer: asyncio.TimerHandle | None = None  # expires at `due_ns`
        self.due_ns: int | None = None  # when the pending responses must be passed on
        self.taken: Final[list[Sequence[int]]] = []  # the columns of each response
        self._clock: Final = clock
        self._pending: list[tuple[tuple[int, int], Reading]] = []  # with the time and number of each
        self._concurrent: Final[dict[int, tuple[tuple[int, int], Cell]]] = {}  # from the layout's other reads
        self._has_parts = False
        polled.reads.append(self)

    def add(self, reading: Reading, now_ns: int) -> None:
        """Store a response, and show it to read-backs and to the layout's other read."""
        polled = self.polled
        columns = range(len(polled.layout)) if reading.columns is None else reading.columns
        reading = polled.checker.check(reading, columns)
        at_ns = now_ns if reading.monotonic_ns is None else reading.monotonic_ns
        self._store(reading, at_ns)
        self.taken.append(columns)
        self.missing -= len(columns)
        self.reason = self.reason or reading.reason
        if self.due_ns is None or at_ns + PART_NS < self.due_ns:
            self.due_ns = at_ns + PART_NS
        if polled.watches:
            shown = reading.limited(polled.limits) if polled.limits else reading
            quality = shown.quality if isinstance(shown.quality, tuple) else (shown.quality,) * len(columns)
            polled.watches.notify(columns, shown.values, quality)

    def lose_unread(self) -> None:
        """Mark the columns without a response as lost."""
        expected = range(len(self.polled.layout)) if self.columns is None else self.columns
        if unread := sorted(set(expected).difference(*self.taken)):
            lost = Reading(columns=unread, values=(None,) * len(unread), quality=q.BAD | q.COMM_LOST)
            self._store(lost, self._clock.monotonic_ns())

    def close(self) -> None:
        """End the read. The next batch is its last."""
        if not self.is_closed:
            self.is_closed = True
            self.polled.reads.remove(self)
            self._stop_timer()

    def batch(self) -> Batch | None:
        """Remove the pending responses and return them as one batch, with the time of the first."""
        polled, pending, self._pending = self.polled, self._pending, []
        if not pending and not (self.is_closed and self._has_parts):
            return None
        readings = [self._newest(*entry) if self._concurrent else entry[1] for entry in pending]
        joined = (polled.joiner if self.columns is None else Joiner(len(polled.layout))).join(readings)
        if polled.limits:
            joined = joined.limited(polled.limits)
        now_ns = self._clock.monotonic_ns()
        first_ns = now_ns if self.due_ns is None else self.due_ns - PART_NS
        # The layout's times never go back, although another read may have overtaken this one.
        at_ns = polled.batch_ns = min(now_ns, max(first_ns, polled.batch_ns + _TICK_NS))
        self.due_ns = None
        self._stop_timer()
        part = self._part(is_whole=joined.columns is None)
        self._has_parts = part is ScanPart.MORE
        return Batch(
            layout=polled.layout, values=joined.values, quality=joined.quality, part=part,
            columns=None if part is None else tuple(joined.column_numbers()),
            source_time_ns=joined.source_time_ns,
            received_ns=self._clock.wall_ns() - (now_ns - at_ns), monotonic_ns=at_ns,
        )  # fmt: skip

    def _store(self, reading: Reading, at_ns: int) -> None:
        polled = self.polled
        polled.response_count += 1
        order = at_ns, polled.response_count
        self._pending.append((order, reading))
        for other in polled.reads:
            if other is not self:
                other._concurrent.update((column, (order, cell)) for column, cell in reading.cells())  # noqa: SLF001 - the same class

    def _part(self, *, is_whole: bool) -> ScanPart | None:
        if self.columns is not None:
            return ScanPart.NAMED
        if not self.is_closed:
            return ScanPart.MORE
        return None if is_whole else ScanPart.LAST

    def _newest(self, order: tuple[int, int], reading: Reading) -> Reading:
        """Replace the values that another read has received later."""
        shared = self._concurrent.keys() & reading.column_numbers()
        newer = {
            column: self._concurrent[column][1] for column in shared if self._concurrent[column][0] > order
        }
        return reading.with_cells(newer) if newer else reading

    def _stop_timer(self) -> None:
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None
