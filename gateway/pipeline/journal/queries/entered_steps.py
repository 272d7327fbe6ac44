"""Applies a meter's entries to what the counter rule has found. This is the only place that does so.

The periods arrive cut into pieces: at the start and end of each entry, and after the first reading that
follows it. So a step that spans an entry has a piece of its own, whose amount can be replaced:

    read 8,000 | replaced: ended at 8,200, began at 38,000 | read 38,080  →  200 + 80
"""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from itertools import pairwise
from typing import Final

from msgspec.structs import replace

from gateway.core.consumption import Consumption, Doubt, MeterReading, edge_doubts, ranked
from gateway.core.meter_entries import DatedEntry, EntryKind
from gateway.pipeline.journal.queries.entered_readings import (
    InputChange,
    Mark,
    entered_marks,
    frozen_reading,
    is_near,
    is_of_old_meter,
    with_decimals,
)

_LONG_AGO_NS: Final = -(1 << 63)
_ROUNDING: Final = 1e-3  # a reading that was noted without its decimals may be this part too low
_SWAPPED: Final = 4  # two readings are swapped if each is this much nearer to the other meter's


class _Piece:
    """The result for one piece, while it is calculated."""

    def __init__(self) -> None:
        self.amounts: Final[list[float]] = []
        self.doubts: Final[set[Doubt]] = set()
        self.entries: Final[list[DatedEntry]] = []


def corrected(
    pieces: Sequence[Consumption],
    entries: Sequence[DatedEntry],
    around: Sequence[MeterReading | None],
    changes: Sequence[InputChange],
    *,
    may_fall: bool,
) -> list[Consumption]:
    """Return the pieces with the entries applied. An entry that does not fit is only named.

    `around` has the reading just before them, and then later ones, such as the last of a replaced meter.
    """
    misfits: list[DatedEntry] = []
    while True:
        walk = _Walk(
            pieces, [item for item in entries if item not in misfits], around, changes, may_fall=may_fall
        )
        results = [walk.through(piece) for piece in pieces]
        if not walk.misfits:
            break
        misfits += walk.misfits
    return [
        _noted(piece, {item: Doubt.MISFIT for item in misfits if _touches(item, piece)}) for piece in results
    ]


def _touches(entry: DatedEntry, piece: Consumption) -> bool:
    if entry.kind == "reading":
        return piece.start_ns <= entry.start_ns <= piece.end_ns
    return piece.start_ns < entry.end_ns and entry.start_ns < piece.end_ns


def _noted(piece: Consumption, notes: dict[DatedEntry, Doubt]) -> Consumption:
    if not notes:
        return piece
    doubt, others = ranked({*piece.doubts, *notes.values()})
    entries = tuple(dict.fromkeys([*piece.entries, *notes]))
    return replace(piece, doubt=doubt, further_doubts=others, entries=entries)


class _Walk:
    """Follows the readings that can be trusted, from piece to piece."""

    def __init__(
        self,
        pieces: Sequence[Consumption],
        entries: Sequence[DatedEntry],
        around: Sequence[MeterReading | None],
        changes: Sequence[InputChange],
        *,
        may_fall: bool,
    ) -> None:
        self._may_fall: Final = may_fall
        self._changes: Final = changes
        self._left_out: Final = [entry for entry in entries if entry.kind == "leave-out"]
        before, start_ns = around[0], pieces[0].start_ns
        readings = {*around, *(end for piece in pieces for end in (piece.first, piece.last))}
        recorded = sorted(item for item in readings if item and not self._leaving_out(item.time_ns))
        self._given: Final = {entry.id: entry for entry in entries}
        entries = entries if may_fall else [with_decimals(entry, recorded) for entry in entries]
        self._ranges: Final = [entry for entry in entries if entry.start_ns < entry.end_ns]
        self._frozen: Final = {
            item: since for item in self._ranges if (since := frozen_reading(item, recorded)) is not None
        }
        marks = entered_marks(entries, recorded, changes, self._frozen, may_fall=may_fall)
        self._entered: Final = [mark for mark in marks if not mark.is_misfit]
        self.misfits: Final = [self._given[mark.entry.id] for mark in marks if mark.entry and mark.is_misfit]
        left_out_ns = {item.start_ns for item in self._left_out}
        self._openings: Final = {  # left-out days count from a reading by hand, even if the history has one
            mark.time_ns: mark
            for mark in reversed(self._entered)
            if mark.time_ns in left_out_ns and mark.entry and mark.entry.kind == "reading"
        }
        self._seen_ns = _LONG_AGO_NS if before is None else before.time_ns  # of the last recorded reading
        self._mark = self._trusted(before)  # the last trusted reading
        since_ns = min([self._seen_ns, *(entry.start_ns - 1 for entry in self._leaving_out(self._seen_ns))])
        self._mark = ([self._mark, *self._entered_after(self._mark, since_ns, start_ns)])[-1]

    def through(self, piece: Consumption) -> Consumption:
        """Return the next piece with the entries applied."""
        self._mark = self._openings.get(piece.start_ns, self._mark)
        last, piece = piece.last, self._applied(piece)
        notes = {
            item: Doubt.FROZEN
            for item, since in self._frozen.items()
            if last and since.time_ns <= last.time_ns and piece.start_ns < item.start_ns
        }
        return _noted(piece, notes)

    def _applied(self, piece: Consumption) -> Consumption:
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
        result.entries.extend(mark.entry for mark in marks if mark.entry is not None)
        start, end = (MeterReading(*mark[:2]) for mark in (marks[0], marks[-1]))
        result.doubts.update(
            edge_doubts([piece], start, end),
            {Doubt.MISSED, Doubt.CLOCK, Doubt.UNSYNCHRONISED} & {*piece.doubts},
        )
        doubt, others = ranked(result.doubts)
        amount, entries = math.fsum(result.amounts), tuple(dict.fromkeys(result.entries))
        return Consumption(piece.start_ns, piece.end_ns, amount, start, end, doubt, others, entries)

    def _add_step(
        self, start: Mark, end: Mark, piece: Consumption, result: _Piece, kinds: Collection[EntryKind]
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
        is_rescaled = self._is_rescaled(start, end, since_ns, until_ns)
        if not is_replaced and (changes or is_redefined or is_rescaled):
            is_explained = is_left_out or "same" in kinds or bool(replacements) or start.scale_ns is not None
            if changes or is_rescaled or not is_explained:
                result.doubts.add(Doubt.REDEFINED)
            if is_rescaled or not is_explained:  # the readings cannot be compared
                if is_recorded and not is_left_out:
                    result.amounts.append(piece.amount or 0)
                result.doubts.update(() if is_left_out else piece.inner_doubts)
                return
        amount = (
            end.value
            - start.value
            + sum([sign * (item.old_reading - item.reading) for item, sign in crossed])
        )
        result.amounts.append(amount)
        result.entries.extend([item for item, _ in crossed] or same)
        parts, tolerance = [amount], _ROUNDING * max(abs(start.value), abs(end.value))
        is_misfit = False
        if len(crossed) == 1 and crossed[0][1] > 0:
            old, new = crossed[0][0].old_reading, crossed[0][0].reading
            parts = [old - start.value, end.value - new]
            # The readings of that day may show no such step, or the opposite one.
            is_misfit = piece.doubt is None and abs(new - old) > abs(piece.amount or 0) + tolerance
            is_misfit |= _SWAPPED * (abs(start.value - new) + abs(end.value - old)) < abs(new - old)
            if crossed[0][0].entry.version == 1:
                result.doubts.add(Doubt.ENTERED)
        if is_misfit or (not self._may_fall and min(parts) < -tolerance):
            causes = [item for item, _ in crossed] or [*filter(None, [end.entry, start.entry]), *same]
            self.misfits.extend(self._given[item.id] for item in causes[:1])
            result.doubts.add(Doubt.MISFIT)

    def _is_rescaled(self, start: Mark, end: Mark, since_ns: int, until_ns: int) -> bool:
        """Return whether two marks have different scalings."""
        if start.entry and end.entry and is_near(end.value, start.value):
            return False
        since_ns, until_ns = sorted(
            at_ns if mark.scale_ns is None else mark.scale_ns
            for mark, at_ns in ((start, since_ns), (end, until_ns))
        )
        return any(change.is_rescaled and since_ns < change.time_ns <= until_ns for change in self._changes)

    def _leaving_out(self, time_ns: int) -> list[DatedEntry]:
        return [item for item in self._left_out if item.start_ns < time_ns < item.end_ns]

    def _trusted(self, reading: MeterReading | None) -> Mark | None:
        if reading is None or self._leaving_out(reading.time_ns):
            return None
        is_frozen = any(
            reading.value == since.value and item.start_ns <= reading.time_ns < item.end_ns
            for item, since in self._frozen.items()
        )
        return None if is_frozen else Mark(*reading)

    def _entered_after(self, last: Mark | None, since_ns: int, until_ns: int) -> list[Mark]:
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
