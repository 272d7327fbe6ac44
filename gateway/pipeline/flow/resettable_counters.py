"""Counters that clients of a server may clear: what devices counted since, beside their own counters."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.point import Layout, Value
from gateway.core.ports import Frozen
from gateway.core.quality import BAD, NOT_YET_READ, SUBSTITUTED, Quality
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.report import part_of

BEGAN_ANEW: Final = 1
"""Native flag of a tally: its count cannot be compared with the one before. The device began anew."""
_NOT_COUNTED: Final = BAD | SUBSTITUTED


class Count(msgspec.Struct, frozen=True, kw_only=True):
    """Where a tally stands."""

    base: int = 0  # what the device's counter was at the last clear
    last: int | None = None  # what it was when it was read last
    has_jumped: bool = False  # it began anew since it was frozen last
    frozen: Frozen | None = None  # as it was then


_NEW: Final = Count()


class TallyBlock(msgspec.Struct, frozen=True, eq=False):
    """Tallies of the counters of one layout, and for each the column of its counter."""

    layout: Layout
    source: Layout
    columns: tuple[int, ...]
    jumps: tuple[int, ...]  # native flags with which the device says that it began anew


class ResettableCounters:
    """Batches of counters come in, batches of tallies come out. Pure.

    A counter that is smaller than before began anew, whether it rolled over or was reset: nobody knows which,
    so that its tally is what it says since, marked `BEGAN_ANEW`.
    """

    def __init__(
        self,
        blocks: Iterable[TallyBlock] = (),
        counts: Mapping[str, Count] | None = None,
        *,
        unknown: Count = _NEW,
    ) -> None:
        """`counts`: by device/tag of the tallies, from before a restart or a reload; `unknown`: of others."""
        self.blocks: Final = tuple(blocks)
        self._of: Final[dict[Layout, list[TallyBlock]]] = {}
        for block in self.blocks:
            self._of.setdefault(block.source, []).append(block)
        self._places: Final = {block: _places(block) for block in self.blocks}
        names = [point.name for block in self.blocks for point in block.layout.points]
        known = counts or {}
        self.counts: Final = {name: known.get(name, unknown) for name in names}

    def begin(self, image: Image, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """What can be said at once of tallies that are new, of counters that were read before."""
        for block in self.blocks:
            view = image.snapshot(block.source).view()
            if _is_unread(view.quality) or not _is_unread(image.snapshot(block.layout).quality):
                continue
            known = Batch(
                layout=block.source,
                values=tuple(view.values),
                quality=view.quality,
                received_ns=received_ns,
                monotonic_ns=monotonic_ns,
                columns=tuple(range(len(block.source))),
                kind=Kind.EVENT,
            )
            yield from self._made(block, known)

    def after(self, batch: Batch) -> Iterator[Batch]:
        """What a batch of counters makes of their tallies."""
        for block in self._of.get(batch.layout, ()):
            yield from self._made(block, batch)

    def with_frozen(self, frozen: Mapping[str, Frozen], *, clear: bool) -> dict[str, Count]:
        """All counts with these frozen, and cleared; to be on disk before `set` makes it so.

        What had no value when it was frozen counts on.
        """
        found = dict(self.counts)
        for name, one in frozen.items():
            count = found[name]
            is_cleared = clear and one.value is not None and count.last is not None
            found[name] = Count(
                base=count.last if is_cleared and count.last is not None else count.base,
                last=count.last,
                frozen=one,
            )
        return found

    def set(
        self, names: Collection[str], counts: Mapping[str, Count], received_ns: int, monotonic_ns: int
    ) -> Iterator[Batch]:
        """These stand as `counts` has them, made a moment ago. What they show with it, as events."""
        changed = set()
        for name in names:
            now, wanted = self.counts[name], counts[name]
            has_jumped = now.last != wanted.last and (now.last is None or now.last < (wanted.last or 0))
            base = now.base if has_jumped else wanted.base
            self.counts[name] = Count(base=base, last=now.last, has_jumped=has_jumped, frozen=wanted.frozen)
            if base != now.base:
                changed.add(name)
        for block in self.blocks:
            own = [column for column, point in enumerate(block.layout.points) if point.name in changed]
            if own:
                found = [self.counts[block.layout.points[column].name] for column in own]
                yield Batch(
                    layout=block.layout,
                    values=tuple([(one.last or 0) - one.base for one in found]),
                    quality=tuple([one.frozen.quality if one.frozen else 0 for one in found]),
                    columns=tuple(own),
                    received_ns=received_ns,
                    monotonic_ns=monotonic_ns,
                    kind=Kind.EVENT,
                    cause=Cause.EVENT,
                )

    # --- parts ----------------------------------------------------------------------------------------------

    def _made(self, block: TallyBlock, batch: Batch) -> Iterator[Batch]:
        """A scan of the counters is one of the tallies; where one began anew, an event says so before it."""
        is_scan = batch.columns is None
        if batch.columns is None:
            pairs = [(column, place) for place, column in enumerate(block.columns)]
        else:
            places = self._places[block]
            pairs = [(row, place) for row, column in enumerate(batch.columns) for place in places[column]]
        if not pairs:
            return
        rows = [row for row, _place in pairs]
        values: list[Value] = []
        marks: list[int] = []
        for row, place in pairs:
            is_marked = bool((_at(batch.native, row) or 0) & block.jumps[place])
            name = block.layout.points[place].name
            value, mark = self._count(name, batch.values[row], _at(batch.quality, row), is_marked=is_marked)
            values.append(value)
            marks.append(mark)
        made = Batch(
            layout=block.layout,
            values=tuple(values),
            received_ns=batch.received_ns,
            monotonic_ns=batch.monotonic_ns,
            quality=_of(batch.quality, rows),
            columns=None if is_scan else tuple([place for _row, place in pairs]),
            kind=batch.kind,
            cause=batch.cause,
            source_time_ns=_of(batch.source_time_ns, rows),
            time_quality=_of(batch.time_quality, rows),
            native=tuple(marks) if any(marks) else None,
        )
        if is_scan and any(marks):
            jumped = [place for place, mark in enumerate(marks) if mark]
            event = part_of(made, columns=tuple(jumped), rows=jumped)
            event.kind, event.cause = Kind.EVENT, Cause.EVENT
            yield event
        yield made

    def _count(self, name: str, value: Value, quality: Quality, *, is_marked: bool) -> tuple[Value, int]:
        """What is shown, and its native flags. What people set is shown as it is."""
        if not isinstance(value, int) or quality & _NOT_COUNTED:
            return value, 0
        count = self.counts[name]
        is_less = count.last is not None and value < count.last
        has_jumped = is_less or is_marked or (count.last is None and count.has_jumped)
        base = 0 if is_less else count.base
        self.counts[name] = Count(
            base=base, last=value, has_jumped=count.has_jumped or has_jumped, frozen=count.frozen
        )
        return value - base, BEGAN_ANEW if has_jumped else 0


def _places(block: TallyBlock) -> list[list[int]]:
    """By column of the counters: the tallies of each."""
    found: list[list[int]] = [[] for _ in block.source.points]
    for place, column in enumerate(block.columns):
        found[column].append(place)
    return found


def _is_unread(quality: Quality | tuple[Quality, ...]) -> bool:
    column = quality if isinstance(quality, tuple) else (quality,)
    return all(one & NOT_YET_READ for one in column)


def _at(column: Any, row: int) -> Any:
    return column[row] if isinstance(column, tuple) else column


def _of(column: Any, rows: Sequence[int]) -> Any:
    return tuple([column[row] for row in rows]) if isinstance(column, tuple) else column
