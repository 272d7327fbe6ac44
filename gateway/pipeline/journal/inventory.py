"""What each segment of a lane holds, told beside the lane: so a file that is gone is missed."""

from __future__ import annotations

import datetime
import itertools
from collections.abc import Callable, Iterable, Mapping, Sequence

import msgspec

from gateway.disk.record import Position
from gateway.disk.segment import Segment, parse_cover
from gateway.pipeline.journal.codec import CursorNote


class Content(msgspec.Struct, array_like=True, frozen=True):
    """What was durable in one segment, at least."""

    name: str
    after: Position
    last: Position
    first_time_ns: int = 0  # of its records, 0 where it has none
    last_time_ns: int = 0
    records: dict[str, int] = {}  # by stream
    values: dict[str, int] = {}  # by stream; none where an earlier run wrote them


class Waiting(msgspec.Struct, array_like=True, frozen=True):
    """A cursor as it was saved in the log, and how many records it had not passed yet; never too few."""

    cursor: CursorNote
    records: int


class Newest(msgspec.Struct, array_like=True, frozen=True):
    """The segment that was written last."""

    epoch: int
    content: Content
    cursors: tuple[Waiting, ...]


class Inventory(msgspec.Struct, array_like=True, frozen=True):
    """Every segment of a lane. `gaps`: places between two of them where others are missing, told already."""

    epoch: int
    segments: tuple[Content, ...]
    gaps: tuple[tuple[Position, Position], ...] = ()


class Missing(msgspec.Struct, frozen=True, kw_only=True):
    """Records that were durable and are not there any more: those above `after`, up to `upto`."""

    name: str  # of the file; of the one behind it where nobody knows the name
    after: Position
    upto: Position
    reason: str
    first_time_ns: int = 0
    last_time_ns: int = 0
    records: dict[str, int] | None = None  # by stream, at least; None where nobody knows
    values: dict[str, int] = {}

    @property
    def count(self) -> int:
        """Records, at least one."""
        return max(1, sum((self.records or {}).values()))

    def count_of(self, streams: Iterable[str]) -> int:
        """Records of these streams; where nobody knows, one, so that it is not passed over."""
        return 1 if self.records is None else sum(self.records.get(stream, 0) for stream in streams)

    def __str__(self) -> str:
        where = f"records after {_place(self.after)} up to {_place(self.upto)}"
        if self.records is None:
            return f"{self.name}: {self.reason}: {where}; how many is not known"
        total = sum(self.records.values())
        times = f", recorded {_time(self.first_time_ns)} to {_time(self.last_time_ns)}" if total else ""
        values = f" with {sum(self.values.values())} values" if self.values else ""
        each = "; ".join(f"{count} for {stream!r}" for stream, count in sorted(self.records.items()) if count)
        return f"{self.name}: {self.reason}: {total} records{values}{times}, {where}" + (
            f": {each}" if each else ""
        )


def missing(
    segments: Sequence[Segment],
    known: Inventory | None,
    *,
    first: int,
    counts: Callable[[Segment], Mapping[str, int]],
) -> list[Missing]:
    """What was there and is not.

    `first`: older segments were deleted on purpose. `counts`: records of a segment by stream.
    """
    found: list[Missing] = []
    for content in () if known is None else known.segments:
        cover = parse_cover(content.name)
        if cover is None or cover.upto < first:
            continue
        there = next((one for one in segments if one.cover.index <= cover.index <= one.cover.upto), None)
        if there is None:
            found.append(_gone(content))
        elif there.cover.generation <= cover.generation and there.last < content.last:
            found.append(_shorter(content, there, counts(there)))
    told = () if known is None else known.gaps
    for older, newer in itertools.pairwise(segments):
        gap = (older.last, newer.after)
        if gap[0] < gap[1] and gap not in told and not any(_is_within(one, gap) for one in found):
            reason = f"no file has what stood between it and {older.name}"
            found.append(Missing(name=newer.name, after=gap[0], upto=gap[1], reason=reason))
    return found


def gaps_of(segments: Sequence[Segment]) -> tuple[tuple[Position, Position], ...]:
    """Where something is missing between two of them."""
    return tuple((a.last, b.after) for a, b in itertools.pairwise(segments) if a.last < b.after)


def _gone(content: Content) -> Missing:
    return Missing(
        name=content.name,
        after=content.after,
        upto=content.last,
        reason="the file is gone",
        first_time_ns=content.first_time_ns,
        last_time_ns=content.last_time_ns,
        records=content.records,
        values=content.values,
    )


def _shorter(content: Content, there: Segment, records: Mapping[str, int]) -> Missing:
    left = {stream: count - records.get(stream, 0) for stream, count in content.records.items()}
    return Missing(
        name=content.name,
        after=there.last,
        upto=content.last,
        reason="the file is shorter than it was, or an older copy",
        first_time_ns=there.last_time_ns or content.first_time_ns,
        last_time_ns=content.last_time_ns,
        records={stream: max(0, count) for stream, count in left.items()},
    )


def _is_within(one: Missing, gap: tuple[Position, Position]) -> bool:
    return one.after < gap[1] and one.upto > gap[0]


def _place(position: Position) -> str:
    return f"{position[0]}/{position[1]}"


def _time(wall_ns: int) -> str:
    return datetime.datetime.fromtimestamp(wall_ns // 1_000_000_000, datetime.UTC).strftime(
        "%Y-%m-%dT%H:%M:%SZ"
    )
