"""A batch: the values of one scan, one burst of events, or a snapshot, in columns."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Final, TypeAlias

import msgspec

from gateway.core.point import Layout, Point, Value
from gateway.core.quality import GOOD, Quality

PART_NS: Final = 2_000_000_000  # the responses of a scan within this time share one batch and one time
NATIVE_STATE_BITS: Final = 32  # of `Batch.native`; higher bits describe the event, such as its cause
ONLY_CHANGES: Final = -1.0  # in `Batch.deadbands`: any change is reported, for values of any type


class BatchKind(enum.IntEnum):
    """The kind of a batch. Events may repeat a point, and are filtered only by `Batch.deadbands`."""

    SCAN = 0
    EVENT = 1
    SNAPSHOT = 2


class BatchCause(enum.IntEnum):
    """Why the device sent the values."""

    CYCLIC = 0
    EVENT = 1
    INTERROGATION = 2
    INTEGRITY = 3
    HISTORY = 4  # read later from the device's history; does not reflect the current state


class Recurrence(enum.IntEnum):
    """Whether a value may have been received before. Only its driver knows, and in doubt it is `NEW`.

    A receiver may drop any other value if it already has one with the same tag, source time and content.
    """

    NEW = 0  # an event or a reading, even if it equals an earlier one
    PAST = 1  # a past occurrence that is reported again: a redelivery, a stored copy or a frozen total
    STATE = 2  # the current state of a connected device, which is still true at `Batch.confirmed`


class ScanPart(enum.IntEnum):
    """The role of a `BatchKind.SCAN` batch that a driver passes on with only some columns, each at most once.

    Unlike events, parts are filtered by deadbands and rate limits. A whole batch also ends a scan in parts.
    """

    MORE = 1  # further parts of this scan follow
    LAST = 2  # ends the scan, and may be empty
    NAMED = 3  # a read of named tags, which belongs to no scan


Times: TypeAlias = int | tuple[int | None, ...] | None


class Batch(msgspec.Struct, kw_only=True, gc=False):
    """Columns of equal length. A column that is the same for all values is stored once.

    `values[i]` belongs to `layout.points[columns[i]]`, or to `layout.points[i]` where `columns` is None.
    `quality`, `source_time_ns` and `native` are one value for all, or a tuple as long as `values`.
    Times are nanoseconds since 1970-01-01 UTC. `source_time_ns` is the device's time, None if it gave none.
    `received_ns` is the gateway's time; for a scan of several answers, that of the first answer.
    `time_quality` applies to the source time, or to `received_ns` if there is none.
    A scan that includes values which were not received again sets `read_ns`, by column of the layout. These
    values keep their time in the image, and are reported in batches of their own.
    """

    layout: Layout
    values: tuple[Value, ...]
    received_ns: int
    monotonic_ns: int = 0
    quality: Quality | tuple[Quality, ...] = GOOD
    columns: tuple[int, ...] | None = None
    kind: BatchKind = BatchKind.SCAN
    cause: BatchCause = BatchCause.CYCLIC
    source_time_ns: Times = None
    time_quality: Quality | tuple[Quality, ...] = GOOD
    native: int | tuple[int | None, ...] | None = None  # the protocol's own quality bits, as received
    epoch: int = 0  # identifies the gateway run; 0 until the hub has numbered the batch
    seq: int = 0
    missing: int | tuple[int, ...] = 0  # how many values of the point were removed from the backlog before it
    dated_ns: int | None = None  # `received_ns`, corrected after the clock was synchronised
    # previously read values, each known to differ from the corresponding entry of `values`
    unlike: tuple[Value, ...] | None = None
    read_ns: tuple[int, ...] | None = None  # when each point of the layout was last received
    is_late: bool = False  # `BatchCause.HISTORY`, but new events: alarms and calculated tags must see them
    is_retained: bool = False  # a stored copy, which confirms nothing: it never gets the time of its arrival
    is_repeated: bool = False  # earlier values with a new quality: windows do not count them as readings
    is_message: bool = False  # the values of exactly one message of a `MessageLink`; not stored
    is_redelivered: bool = False  # that message may have been taken before an interruption; not stored
    part: ScanPart | None = None  # set on the way to the hub; neither stored nor passed to uplinks
    is_copy: bool = False  # the history has these values in other records, and ignores this one
    # by column, for events that are mere readings: the hub does not report changes up to this size
    deadbands: Mapping[int, float] | None = None
    # By row without a value: the value that telecontrol servers send with the bad quality. A driver may
    # set those that a station flagged as invalid; the hub adds the previous values.
    last_values: Mapping[int, Value] | None = None
    recurrence: Recurrence | tuple[Recurrence, ...] = Recurrence.NEW  # one for all rows, or one for each
    # the gateway's time at which the rows with `Recurrence.STATE` were true, and its quality; set by the hub
    confirmed: tuple[int, Quality] | None = None

    def time_ns(self, source_ns: Times = None) -> int:
        """Return the time of a value whose source time is `source_ns`. Every encoder gets its times here.

        Without a single source time, this is the gateway's: the time of arrival, corrected if the clock was
        synchronised later.
        """
        if isinstance(source_ns, int):
            return source_ns
        return self.received_ns if self.dated_ns is None else self.dated_ns

    def by_read_time(self) -> list[tuple[int, list[int]]]:
        """Group the rows by `read_ns`: (time, rows), oldest first."""
        assert self.read_ns is not None
        times = self.read_ns if self.columns is None else tuple(map(self.read_ns.__getitem__, self.columns))
        if times and times.count(times[0]) == len(times):  # the usual report: only new values
            return [(times[0], list(range(len(times))))]
        groups: dict[int, list[int]] = {}
        for row, time_ns in enumerate(times):
            groups.setdefault(time_ns, []).append(row)
        return sorted(groups.items())

    def rows(self) -> Iterator[tuple[Point, Value, Quality, int | None]]:
        """Yields (point, value, quality, source time). Slow: for tests and tools, not for every batch."""
        columns = self.columns if self.columns is not None else range(len(self.values))
        quality, time = self.quality, self.source_time_ns
        for row, column in enumerate(columns):
            yield (
                self.layout.points[column],
                self.values[row],
                quality[row] if isinstance(quality, tuple) else quality,
                time[row] if isinstance(time, tuple) else time,
            )

    def with_last_values(self) -> Batch:
        """Return the batch with `last_values` in place of the missing values. Qualities are unchanged."""
        if not self.last_values:
            return self
        values = tuple(map(self.last_values.get, range(len(self.values)), self.values))
        return msgspec.structs.replace(self, values=values, last_values=None)

    def quality_column(self) -> tuple[Quality, ...]:
        """Return the qualities as a tuple with one entry per value."""
        return self.quality if isinstance(self.quality, tuple) else (self.quality,) * len(self.values)


@lru_cache(maxsize=64)
def all_columns(count: int) -> tuple[int, ...]:
    """Return the cached tuple `(0, ..., count - 1)`, used as `Batch.columns` for events of all points."""
    return tuple(range(count))


def columns_of(batch: Batch) -> Sequence[int]:
    """Return the layout column of each row."""
    return range(len(batch.values)) if batch.columns is None else batch.columns


def select_last_values(by_row: Mapping[int, Value], rows: Sequence[int]) -> dict[int, Value]:
    """Return `Batch.last_values` for a batch that has only `rows`."""
    return {new: by_row[old] for new, old in enumerate(rows) if old in by_row}
