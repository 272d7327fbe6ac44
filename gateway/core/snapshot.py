"""The last values of one layout, as the hub keeps them and servers read them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import compress
from operator import attrgetter, ne
from typing import Any, Final

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, all_columns
from gateway.core.compact_values import compact
from gateway.core.point import Layout, Point, Value
from gateway.core.quality import Quality


class LatestReading(msgspec.Struct, frozen=True, gc=False):
    """The current state of one point. `received_ns` is 0 if it has not been read since startup."""

    point: Point
    value: Value
    quality: Quality
    received_ns: int
    monotonic_ns: int
    source_time_ns: int | None
    scan: str  # name of the scan class it is read in
    change: int  # the process image's change counter when this point's layout was last updated
    # `source_time_ns` is the start of an aggregation interval, by the gateway's clock
    is_of_span: bool = False


PARTS_MAX: Final = 256  # maximum number of partial batches buffered before they are merged
_TIME_QUALITY: Final = attrgetter("time_quality")


class View(msgspec.Struct, frozen=True, gc=False):
    """An immutable copy of a layout's values.

    Each field is per column or one value for all. Safe to read from any thread.
    """

    layout: Layout
    values: Sequence[Value]  # may be a compact sequence instead of a tuple for aggregated values
    quality: Quality | tuple[Quality, ...]
    source_ns: int | tuple[int | None, ...] | None
    received_ns: int | tuple[int, ...]
    monotonic_ns: int | tuple[int, ...]
    change: int
    native: int | tuple[int | None, ...] | None = None  # the protocol's own quality bits
    time_quality: Quality | tuple[Quality, ...] = q.GOOD

    def readings(self) -> Iterator[LatestReading]:
        """Return a `LatestReading` for each point of the layout."""
        return (reading_of(self, column) for column in range(len(self.layout)))


class Snapshot:
    """The latest values of one layout.

    A full scan is stored by reference; partial batches are merged on access.
    """

    __slots__ = (
        "_good",
        "_indexed",
        "_monotonic_ns",
        "_native",
        "_parts",
        "_quality",
        "_received_ns",
        "_rows",
        "_source_ns",
        "_time_quality",
        "_values",
        "change",
        "last_values",
        "layout",
        "state_columns",
        "watchers",
    )  # fmt: skip

    def __init__(self, layout: Layout) -> None:
        self.layout = layout
        self._indexed: tuple[int, set[int]] | None = None  # a number of leading parts, and their columns
        self._values: Sequence[Value] = _empty_values(len(layout))
        self._quality: Quality | tuple[Quality, ...] = q.BAD | q.NOT_YET_READ
        self._source_ns: int | tuple[int | None, ...] | None = None
        self._time_quality: Quality | tuple[Quality, ...] = q.GOOD
        self._received_ns: int | list[int] = 0
        self._monotonic_ns: int | list[int] = 0
        self._native: int | tuple[int | None, ...] | None = None
        # the last good values and their receive times (0: none), valid for the columns that are not good
        self._good: tuple[Sequence[Value], int | list[int]] | None = None
        self._parts: list[Batch] = []  # not merged yet: at most PARTS_MAX, and no more rows than points
        self._rows = 0  # total number of rows in `_parts`
        self.change = 0
        # by served column, while it has no value; see `gateway.pipeline.flow.streams.last_values`
        self.last_values: Mapping[int, Value] | None = None
        self.state_columns: frozenset[int] = frozenset()  # see `gateway.pipeline.flow.values.device_states`
        # called with each batch; they must only record it
        self.watchers: tuple[Callable[[Batch], None], ...] = ()

    @property
    def values(self) -> tuple[Value, ...]:
        """The latest values, by column."""
        self._merge()
        if not isinstance(self._values, tuple):  # unpack once, since further reads are likely
            self._values = tuple(self._values)
        return self._values

    @property
    def quality(self) -> Quality | tuple[Quality, ...]:
        """The qualities by column, or one quality for all columns."""
        self._merge()
        return self._quality

    @property
    def source_ns(self) -> int | tuple[int | None, ...] | None:
        """The source times by column, or one time for all columns."""
        self._merge()
        return self._source_ns

    @property
    def received_ns(self) -> int | list[int]:
        """The wall clock receive time, by column if the values arrived separately."""
        self._merge()
        return self._received_ns

    @property
    def monotonic_ns(self) -> int | list[int]:
        """The monotonic receive time, by column if the values arrived separately."""
        self._merge()
        return self._monotonic_ns

    @property
    def native(self) -> int | tuple[int | None, ...] | None:
        """The protocol's own quality bits."""
        self._merge()
        return self._native

    def update(self, batch: Batch, change: int) -> None:
        """Apply a batch. The cost of a good one does not depend on the number of points."""
        self.change = change
        for watch in self.watchers:
            watch(batch)
        if batch.columns is None or batch.columns is all_columns(len(self._values)):
            if not batch.quality:
                self._good = None
            elif self._parts or batch.quality != self._quality:
                self._keep_good_values(batch.quality)
            self._parts.clear()
            self._indexed = None
            self._rows = 0
            self._values = compact(batch.values) if self.layout.is_of_spans else batch.values
            self._quality = batch.quality
            self._source_ns = batch.source_time_ns
            self._time_quality = batch.time_quality
            self._received_ns = batch.received_ns if batch.read_ns is None else list(batch.read_ns)
            self._monotonic_ns = batch.monotonic_ns
            self._native = batch.native
            return
        self._parts.append(batch)
        self._rows += len(batch.values)
        if len(self._parts) >= PARTS_MAX or self._rows > len(self.layout):
            self._merge()

    def last_good(self, column: int) -> tuple[Value, int] | None:
        """Return a point's latest good value and its receive time, or None if it has had none."""
        reading = reading_of(self, column)
        if q.is_good(reading.quality):
            return reading.value, reading.received_ns
        values, times = self._good or ((), 0)
        received_ns = times if isinstance(times, int) else times[column]
        return (values[column], received_ns) if received_ns else None

    def inherit_good_values(self, other: Snapshot) -> None:
        """Take over the last good values of a snapshot that has the same points and is no longer updated."""
        other._keep_good_values(q.BAD)
        self._good = other._good

    def inherit_good_value(self, column: int, other: Snapshot, other_column: int) -> None:
        """Take over the last good value of one point."""
        if (good := other.last_good(other_column)) is not None:
            self._keep_good_value(column, *good)

    def _keep_good_values(self, new: Quality | tuple[Quality, ...]) -> None:
        """Remember the good values that a full scan with the quality `new` is about to replace."""
        self._merge()
        old, count = self._quality, len(self.layout)
        if not isinstance(old, tuple):
            if q.is_good(old):
                self._good = self._values, self._received_ns
            return
        times = _times(self._received_ns, count)
        for column in compress(range(count), map(ne, old, _column(new, count))):
            if q.is_good(old[column]):
                self._keep_good_value(column, self._values[column], times[column])

    def _keep_good_value(self, column: int, value: Value, received_ns: int) -> None:
        values, times = self._good or (_empty_values(len(self.layout)), 0)
        if not isinstance(values, list) or not isinstance(times, list):
            values, times = list(values), _times(times, len(self.layout))
            self._good = values, times
        values[column], times[column] = value, received_ns

    def current_at(self, columns: Iterable[int]) -> tuple[Sequence[Value], Quality | tuple[Quality, ...]]:
        """Return `values` and `quality`, which may be outdated except at `columns`.

        This avoids copying a large layout for each small batch.
        """
        if self._parts:
            count, changed = self._indexed or (0, set[int]())
            for part in self._parts[count:]:
                changed.update(part.columns or ())
            self._indexed = len(self._parts), changed
            if not changed.isdisjoint(columns):
                self._merge()
        return self._values, self._quality

    def view(self) -> View:
        received, monotonic = self.received_ns, self.monotonic_ns
        return View(
            self.layout,
            self._values,
            self._quality,
            self._source_ns,
            tuple(received) if isinstance(received, list) else received,
            tuple(monotonic) if isinstance(monotonic, list) else monotonic,
            self.change,
            self._native,
            self._time_quality,
        )

    def current_batches(self, columns: Iterable[int]) -> Iterator[Batch]:
        """Yield the current values of `columns` as snapshot batches for resending, one per receive time."""
        view = self.view()
        count = len(self.layout)
        quality, source = _column(view.quality, count), _column(view.source_ns, count)
        receive_times = list(
            zip(_times(self.received_ns, count), _times(self.monotonic_ns, count), strict=True)
        )
        together: dict[tuple[int, int], list[int]] = {}
        for column in columns:
            if receive_times[column][0]:
                together.setdefault(receive_times[column], []).append(column)
        for (received_ns, monotonic_ns), group in together.items():
            yield Batch(
                layout=self.layout,
                columns=tuple(group),
                values=tuple([view.values[column] for column in group]),
                quality=tuple([quality[column] for column in group]),
                source_time_ns=tuple([source[column] for column in group]),
                received_ns=received_ns,
                monotonic_ns=monotonic_ns,
                kind=BatchKind.SNAPSHOT,
                cause=BatchCause.INTEGRITY,
            )

    def _merge(self) -> None:
        parts = self._parts
        if not parts:
            return
        count = len(self.layout)
        values, qualities = list(self._values), _column(self._quality, count)
        sources, natives = _column(self._source_ns, count), _column(self._native, count)
        received, monotonic = _times(self._received_ns, count), _times(self._monotonic_ns, count)
        for batch in parts:
            assert batch.columns is not None
            quality: Any = batch.quality
            source: Any = batch.source_time_ns
            native: Any = batch.native
            has_qualities, has_sources = isinstance(quality, tuple), isinstance(source, tuple)
            has_natives = isinstance(native, tuple)
            for row, column in enumerate(batch.columns):
                new_quality = quality[row] if has_qualities else quality
                if new_quality and q.is_good(qualities[column]):
                    self._keep_good_value(column, values[column], received[column])
                values[column] = batch.values[row]
                qualities[column] = new_quality
                sources[column] = source[row] if has_sources else source
                natives[column] = native[row] if has_natives else native
                received[column] = batch.received_ns
                monotonic[column] = batch.monotonic_ns
        if self._time_quality or any(map(_TIME_QUALITY, parts)):
            self._time_quality = _merge_time_quality(_column(self._time_quality, count), parts)
        parts.clear()
        self._indexed = None
        self._rows = 0
        self._values, self._quality, self._source_ns = tuple(values), tuple(qualities), tuple(sources)
        self._received_ns, self._monotonic_ns = received, monotonic
        self._native = None if natives.count(None) == count else tuple(natives)


def _merge_time_quality(merged: list[Quality], parts: Iterable[Batch]) -> Quality | tuple[Quality, ...]:
    for part in parts:
        qualities = _column(part.time_quality, len(part.values))
        for column, quality in zip(part.columns or (), qualities, strict=True):
            merged[column] = quality
    return tuple(merged) if any(merged) else q.GOOD


@lru_cache(maxsize=64)
def _empty_values(count: int) -> tuple[Value, ...]:
    """Return a shared tuple of `count` Nones: the values of a layout that has not been read yet."""
    return (None,) * count


def _column(value: Any, count: int) -> list[Any]:
    return list(value) if isinstance(value, tuple) else [value] * count


def _times(value: int | list[int], count: int) -> list[int]:
    return value if isinstance(value, list) else [value] * count


def reading_of(slot: Snapshot | View, column: int) -> LatestReading:
    quality, source = slot.quality, slot.source_ns
    received, monotonic = slot.received_ns, slot.monotonic_ns
    return LatestReading(
        point=slot.layout.points[column],
        value=slot.values[column],
        quality=quality[column] if isinstance(quality, tuple) else quality,
        received_ns=received if isinstance(received, int) else received[column],
        monotonic_ns=monotonic if isinstance(monotonic, int) else monotonic[column],
        source_time_ns=source[column] if isinstance(source, tuple) else source,
        scan=slot.layout.scan,
        change=slot.change,
        is_of_span=slot.layout.is_of_spans,
    )
