"""An inventory of a lane's segments, stored separately so that missing files are detected."""

from __future__ import annotations

import datetime
import itertools
from collections.abc import Callable, Iterable, Mapping, Sequence

import msgspec

from gateway.disk.record import Position
from gateway.disk.segment import Segment, parse_cover
from gateway.pipeline.journal.codec import SavedCursor


class SegmentContent(msgspec.Struct, array_like=True, frozen=True):
    """The records that are known to have been durable in one segment."""

    name: str
    after: Position
    last: Position
    first_time_ns: int = 0  # time of the first record; 0 if there is none
    last_time_ns: int = 0
    records: dict[str, int] = {}  # record counts by stream
    values: dict[str, int] = {}  # value counts by stream; empty if an earlier run wrote them


class CursorBacklog(msgspec.Struct, array_like=True, frozen=True):
    """A saved cursor, and the number of its undelivered records."""

    cursor: SavedCursor
    records: int


class NewestSegment(msgspec.Struct, array_like=True, frozen=True):
    """The inventory entry of the most recently written segment."""

    epoch: int
    content: SegmentContent
    cursors: tuple[CursorBacklog, ...]


class Inventory(msgspec.Struct, array_like=True, frozen=True):
    """All segments of a lane.

    `gaps` lists the ranges missing between segments that have already been reported.
    """

    epoch: int
    segments: tuple[SegmentContent, ...]
    gaps: tuple[tuple[Position, Position], ...] = ()


class MissingRange(msgspec.Struct, frozen=True, kw_only=True):
    """A range (after, upto] of records that were durable and have disappeared."""

    name: str  # the file's name, or that of the next file if it is unknown
    after: Position
    upto: Position
    reason: str
    first_time_ns: int = 0
    last_time_ns: int = 0
    records: dict[str, int] | None = None  # minimum counts by stream; None if unknown
    values: dict[str, int] = {}

    @property
    def count(self) -> int:
        """Number of missing records, at least 1."""
        return max(1, sum((self.records or {}).values()))

    def count_of(self, streams: Iterable[str]) -> int:
        """Return the number of missing records of these streams; 1 if unknown, so that the loss is not
        overlooked.
        """
        return 1 if self.records is None else sum(self.records.get(stream, 0) for stream in streams)

    def __str__(self) -> str:
        range_text = f"records after {format_position(self.after)} up to {format_position(self.upto)}"
        if self.records is None:
            return f"{self.name}: {self.reason}: {range_text}; their number is unknown"
        total = sum(self.records.values())
        times = (
            f", recorded {_format_time(self.first_time_ns)} to {_format_time(self.last_time_ns)}"
            if total
            else ""
        )
        values = f" with {sum(self.values.values())} values" if self.values else ""
        per_stream = "; ".join(
            f"{count} for {stream!r}" for stream, count in sorted(self.records.items()) if count
        )
        return f"{self.name}: {self.reason}: {total} records{values}{times}, {range_text}" + (
            f": {per_stream}" if per_stream else ""
        )


def find_missing(
    segments: Sequence[Segment],
    inventory: Inventory | None,
    *,
    first: int,
    counts: Callable[[Segment], Mapping[str, int]],
) -> list[MissingRange]:
    """Compare the segments with the inventory, and return the missing ranges.

    Segments before index `first` were deleted on purpose. `counts` returns a segment's record counts by
    stream.
    """
    losses: list[MissingRange] = []
    for content in () if inventory is None else inventory.segments:
        cover = parse_cover(content.name)
        if cover is None or cover.upto < first:
            continue
        existing = next(
            (segment for segment in segments if segment.cover.index <= cover.index <= segment.cover.upto),
            None,
        )
        if existing is None:
            losses.append(_missing_file(content))
        elif existing.cover.generation <= cover.generation and existing.last < content.last:
            losses.append(_truncated_file(content, existing, counts(existing)))
    reported = () if inventory is None else inventory.gaps
    for older, newer in itertools.pairwise(segments):
        gap = (older.last, newer.after)
        if gap[0] < gap[1] and gap not in reported and not any(_is_within(loss, gap) for loss in losses):
            reason = f"no file contains the records between this file and {older.name}"
            losses.append(MissingRange(name=newer.name, after=gap[0], upto=gap[1], reason=reason))
    return losses


def find_gaps(segments: Sequence[Segment]) -> tuple[tuple[Position, Position], ...]:
    """Return the position ranges that are missing between consecutive segments."""
    return tuple((a.last, b.after) for a, b in itertools.pairwise(segments) if a.last < b.after)


def _missing_file(content: SegmentContent) -> MissingRange:
    return MissingRange(
        name=content.name,
        after=content.after,
        upto=content.last,
        reason="the file is missing",
        first_time_ns=content.first_time_ns,
        last_time_ns=content.last_time_ns,
        records=content.records,
        values=content.values,
    )


def _truncated_file(content: SegmentContent, existing: Segment, records: Mapping[str, int]) -> MissingRange:
    left = {stream: count - records.get(stream, 0) for stream, count in content.records.items()}
    return MissingRange(
        name=content.name,
        after=existing.last,
        upto=content.last,
        reason="the file was truncated or replaced with an older copy",
        first_time_ns=existing.last_time_ns or content.first_time_ns,
        last_time_ns=content.last_time_ns,
        records={stream: max(0, count) for stream, count in left.items()},
    )


def _is_within(loss: MissingRange, gap: tuple[Position, Position]) -> bool:
    return loss.after < gap[1] and loss.upto > gap[0]


def format_position(position: Position) -> str:
    """Format a journal position for display."""
    return f"{position[0]}/{position[1]}"


def _format_time(wall_ns: int) -> str:
    return datetime.datetime.fromtimestamp(wall_ns // 1_000_000_000, datetime.UTC).strftime(
        "%Y-%m-%dT%H:%M:%SZ"
    )
