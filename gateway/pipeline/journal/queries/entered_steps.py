"""Applies a meter's entries to what the counter rule has found. This is the only place that does so.

The periods arrive cut into pieces: at the start and end of each entry, and after the first reading that
follows it. So a step that spans an entry has a piece of its own, whose amount can be replaced:

    read 8,000 | replaced: ended at 8,200, began at 38,000 | read 38,080  →  200 + 80
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from gateway.core.consumption import Consumption, Doubt, MeterReading, edge_doubts, ranked
from gateway.core.meter_entries import DatedEntry, EntryKind

_LONG_AGO_NS: Final = -(1 << 63)
_ROUNDING: Final = 1e-3  # a reading that was noted without its decimals may be this part too low


class InputChange(NamedTuple):
    """The first reading after a change of more than the link's address."""

    time_ns: int
    is_rescaled: bool  # False also if a release up to 0.5.0 noted the change, without its kind


class _Mark(NamedTuple):
    """A reading from the history, or from `entry`."""

    time_ns: int
    value: float
    entry: DatedEntry | None = None


class _Piece:
    """The result for one piece, while it is calculated."""

    def __init__(self) -> None:
        self.amounts: Final[list[float]] = []
        self.doubts: Final[set[Doubt]] = set()
        self.entries: Final[list[DatedEntry]] = []


def corrected(
    pieces: Sequence[Consumption],
    entries: Sequence[DatedEntry],
    before: MeterReading | None,
    changes: Sequence[InputChange],
    *,
    may_fall: bool,
) -> Iterator[Consumption]:
    """Yield the pieces with the entries applied. `before` is the last reading before the first piece."""
    walk = _Walk(entries, before, changes, pieces[0].start_ns, may_fall=may_fall)
    return map(walk.through, pieces)


def is_of_old_meter(time_ns: int, value: float, replacement: DatedEntry) -> bool:
    """Return whether a reading precedes a replacement. On its day, the value decides."""
    if not replacement.start_ns < time_ns < replacement.end_ns:
        return time_ns <= replacement.start_ns
    return abs(replacement.old_reading - value) <= abs(value - replacement.reading)


class _Walk:
    """Follows the readings that can be trusted, from piece to piece."""

    def __init__(
        self,
        entries: Sequence[DatedEntry],
        before: MeterReading | None,
        changes: Sequence[InputChange],
        start_ns: int,
        *,
        may_fall: bool,
    ) -> None:
        self._may_fall: Final = may_fall
        self._changes: Final = changes
        self._ranges: Final = [entry for entry in entries if entry.start_ns < entry.end_ns]
        self._entered: Final = sorted(
            [
                _Mark(entry.end_ns, entry.reading, entry)
                for entry in entries
                if entry.entry.reading is not None
            ],
            key=lambda mark: (mark.time_ns, mark.entry.kind == "replaced" if mark.entry else False),
        )
        self._seen_ns = _LONG_AGO_NS if before is None else before.time_ns  # of the last recorded reading
        self._mark = self._trusted(before)  # the last trusted reading
        since_ns = min([self._seen_ns, *(entry.start_ns - 1 for entry in self._leaving_out(self._seen_ns))])
        self._mark = ([self._mark, *self._entered_after(self._mark, since_ns, start_ns)])[-1]

    def through(self, piece: Consumption) -> Consumption:
        """Return the next piece with the entries applied."""
        ranges = [
            item for item in self._ranges if item.start_ns < piece.end_ns and self._seen_ns < item.end_ns
        ]
        if piece.last is not None:
            self._seen_ns = max(self._seen_ns, piece.last.time_ns)
        first, recorded = self._mark or self._trusted(piece.first), self._trusted(piece.last)
        is_overruled = bool(ranges) or (first is not None and first.entry is not None)
        if is_overruled and first and recorded and (recorded.time_ns < first.time_ns or recorded == first):
            recorded = None  # the piece has only carried an earlier reading
        entered = self._entered_after(recorded or first, piece.start_ns, piece.end_ns)
        marks = [mark for mark in (first, recorded, *entered) if mark is not None]
        self._mark = marks[-1] if marks else None
        result = _Piece()
        result.entries.extend(item for item in ranges if item.kind == "leave-out")
        if result.entries:
            result.doubts.add(Doubt.LEFT_OUT)
        elif not entered and not (is_overruled and recorded):
            return piece
        if not marks:
            return Consumption(piece.start_ns, piece.end_ns, doubt=Doubt.LEFT_OUT, entries=(*result.entries,))
        for previous, mark in pairwise(marks):
            if mark is recorded and not is_overruled:
                result.amounts.append(piece.amount or 0)
                result.doubts.update(piece.inner_doubts)
            else:
                self._add_step(previous, mark, piece, result, {item.kind for item in ranges})
        if used := [mark.entry for mark in marks if mark.entry is not None]:
            result.entries.extend(used)
            result.doubts.add(Doubt.ENTERED)
        start, end = (MeterReading(*mark[:2]) for mark in (marks[0], marks[-1]))
        result.doubts.update(
            edge_doubts([piece], start, end), {Doubt.CLOCK, Doubt.UNSYNCHRONISED} & {*piece.doubts}
        )
        doubt, others = ranked(result.doubts)
        amount, entries = math.fsum(result.amounts), tuple(dict.fromkeys(result.entries))
        return Consumption(piece.start_ns, piece.end_ns, amount, start, end, doubt, others, entries)

    def _add_step(
        self, start: _Mark, end: _Mark, piece: Consumption, result: _Piece, kinds: Collection[EntryKind]
    ) -> None:
        """Add what was consumed between two marks. `kinds` has the entries since the last recorded one."""
        spanned = [
            item for item in self._ranges if item.start_ns < end.time_ns and start.time_ns < item.end_ns
        ]
        same = [item for item in spanned if item.kind == "same"]
        is_left_out = any(item.kind == "leave-out" for item in spanned)
        replacements = [item for item in spanned if item.kind == "replaced"]
        crossed = [
            (item, sign)
            for item in replacements
            if (sign := is_of_old_meter(*start[:2], item) - is_of_old_meter(*end[:2], item))
        ]
        is_recorded = start.entry is None and end.entry is None
        if is_left_out and is_recorded and not (same or crossed):
            return
        # A replacement explains any change of the input until the new meter is first read.
        is_replaced = bool(crossed) or (start.entry is not None and "replaced" in kinds)
        # A reading at a boundary belongs to the later piece, although the one before it holds until then.
        since_ns = start.time_ns - (start.time_ns == piece.start_ns)
        until_ns = min(end.time_ns, piece.end_ns - 1)
        changes = [change for change in self._changes if since_ns < change.time_ns <= until_ns]
        is_redefined = end.entry is None and Doubt.REDEFINED in piece.doubts
        if not is_replaced and (changes or is_redefined):
            is_rescaled = any(change.is_rescaled for change in changes)
            is_explained = "same" in kinds or bool(replacements)
            if changes or not (is_left_out or is_explained):
                result.doubts.add(Doubt.REDEFINED)
            if not is_left_out and (is_rescaled or not is_explained):  # the readings cannot be compared
                result.amounts.append((piece.amount or 0) if is_recorded else 0)
                result.doubts.update(piece.inner_doubts)
                return
        amount = (
            end.value
            - start.value
            + sum([sign * (item.old_reading - item.reading) for item, sign in crossed])
        )
        result.amounts.append(amount)
        result.entries.extend([item for item, _ in crossed] or same)
        if crossed:
            result.doubts.add(Doubt.ENTERED)
        parts, tolerance = [amount], _ROUNDING * max(abs(start.value), abs(end.value))
        if len(crossed) == 1 and crossed[0][1] > 0:
            old, new = crossed[0][0].old_reading, crossed[0][0].reading
            parts = [old - start.value, end.value - new]
            if piece.doubt is None and abs(new - old) > abs(piece.amount or 0) + tolerance:
                result.doubts.add(Doubt.MISFIT)  # the readings of that day show no such step
        if not self._may_fall and min(parts) < -tolerance:
            result.doubts.add(Doubt.MISFIT)

    def _leaving_out(self, time_ns: int) -> list[DatedEntry]:
        return [
            item
            for item in self._ranges
            if item.kind == "leave-out" and item.start_ns < time_ns < item.end_ns
        ]

    def _trusted(self, reading: MeterReading | None) -> _Mark | None:
        return None if reading is None or self._leaving_out(reading.time_ns) else _Mark(*reading)

    def _entered_after(self, last: _Mark | None, since_ns: int, until_ns: int) -> list[_Mark]:
        """Return the entered readings in (since, until] for whose times the history has none."""
        marks = []
        for mark in self._entered:
            if since_ns < mark.time_ns <= until_ns and (last is None or last.time_ns < mark.time_ns):
                entry = mark.entry
                if (
                    last is None
                    or entry is None
                    or entry.kind == "reading"
                    or is_of_old_meter(*last[:2], entry)
                ):
                    marks.append(last := mark)
        return marks
