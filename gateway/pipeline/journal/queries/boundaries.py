"""The rule for the boundary of a bill.

1. Its reading is the first one that was entered for the day that begins there.
2. Otherwise it is the nearest one, recorded or entered, before or after the boundary.
3. A figure is exact if each of its two readings is from rule 1, or within `tolerance_ns` of its boundary.

The replay cuts a meter's history into pieces that begin and end with the last earlier reading. Here, each
boundary moves to the cut that has its reading, so consecutive periods still add up.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from msgspec.structs import replace

from gateway.core.consumption import NEAR_NS, Consumption, Doubt, edge_doubts, joined, ranked
from gateway.core.meter_entries import DatedEntry
from gateway.pipeline.journal.queries.entered_readings import LEEWAY_NS, last_digit

LOOK_AHEAD_NS: Final = 31 * LEEWAY_NS  # for the nearest reading
_TOLERATED_PART: Final = 300  # of a period: two hours of a month, and a day of a year
_HARMLESS: Final = frozenset({Doubt.NO_READINGS, Doubt.MISFIT})  # they say nothing against a step


class BoundaryRule(NamedTuple):
    """How the rule applies to one meter in one query."""

    interval_ns: int  # between two readings of the meter; 0 if it is read continuously
    may_move: bool  # False for hours, which keep the last reading before them


class _Edge(NamedTuple):
    cut: int  # its index
    entry: DatedEntry | None = None  # its reading by hand
    shift: float = 0  # that reading minus the recorded one
    is_misfit: bool = False  # the entry is not used


def tolerance_ns(length_ns: int) -> int:
    """Return how far from its boundary the reading of an exact figure may be."""
    return max(NEAR_NS, length_ns // _TOLERATED_PART)


class Boundaries:
    """Joins the pieces of one meter into periods."""

    def __init__(
        self, pieces: Sequence[Consumption], entries: Sequence[DatedEntry], rule: BoundaryRule
    ) -> None:
        self._pieces: Final = pieces
        self._rule: Final = rule
        self._cuts: Final = {piece.end_ns: index for index, piece in enumerate(pieces, start=1)}
        self._cuts[pieces[0].start_ns] = 0
        self._by_hand: Final = {item.day_ns: item for item in reversed(entries) if item.kind == "reading"}
        # A new meter's first reading is from some time of its day.
        self._undated_ns: Final = {item.end_ns - 1 for item in entries if item.kind == "replaced"}

    def period(self, start_ns: int, end_ns: int) -> Consumption:
        """Return the consumption between two cuts."""
        start, end = self._edge(start_ns), self._edge(end_ns)
        if start.cut >= end.cut:
            return Consumption(start_ns, end_ns)
        whole = joined(self._pieces[start.cut : end.cut])
        if whole.doubt is None and (whole.start_ns, whole.end_ns) == (start_ns, end_ns) and not self._by_hand:
            return whole
        whole = replace(whole, start_ns=start_ns, end_ns=end_ns)
        if whole.amount is None or (first := whole.first) is None or (last := whole.last) is None:
            return whole
        if first.time_ns >= end_ns:
            return Consumption(start_ns, end_ns)
        doubts, amount = whole.inner_doubts, whole.amount + end.shift - start.shift
        opening, closing = self._pieces[start.cut], self._pieces[end.cut - 1]
        if (opening.amount or Doubt.FROZEN not in opening.doubts) and Doubt.FROZEN not in closing.doubts:
            doubts.discard(Doubt.FROZEN)  # the meter froze and was replaced within the period
        dated = []
        for edge, reading, at_ns in ((start, first, start_ns), (end, last, end_ns)):
            distance_ns = abs(reading.time_ns - at_ns) + LEEWAY_NS * (reading.time_ns in self._undated_ns)
            is_entered = edge.entry is not None and not edge.is_misfit
            is_near = is_entered or distance_ns <= tolerance_ns(end_ns - start_ns)
            dated.append(reading._replace(time_ns=at_ns) if is_near else reading)
        doubts |= edge_doubts([whole], *dated)
        if start.is_misfit or end.is_misfit or amount < min(whole.amount, -1e-9):
            doubts.add(Doubt.MISFIT)
        entries = tuple({item.id: item for item in (start.entry, *whole.entries, end.entry) if item}.values())
        ends = first._replace(value=first.value + start.shift), last._replace(value=last.value + end.shift)
        return Consumption(start_ns, end_ns, amount, *ends, *ranked(doubts), entries)

    def _edge(self, at_ns: int) -> _Edge:
        if not self._rule.may_move:
            return _Edge(self._cuts[at_ns])
        entry = self._by_hand.get(at_ns)
        if entry is None or entry.start_ns not in self._cuts:
            return _Edge(self._nearest(at_ns))
        return self._entered(entry) or _Edge(self._nearest(at_ns), entry, is_misfit=True)

    def _entered(self, entry: DatedEntry) -> _Edge | None:
        """Return the edge of a reading by hand, unless the meter was not at that reading within a day."""
        at_ns, index = entry.start_ns, self._cuts[entry.start_ns]
        earlier = [*takewhile(lambda item: at_ns - item.end_ns < LEEWAY_NS, reversed(self._pieces[:index]))]
        later = [*takewhile(lambda item: item.start_ns - at_ns < LEEWAY_NS, self._pieces[index:])]
        ends = [*(piece.last for piece in earlier[:1]), *(piece.first for piece in later[:1])]
        if (shown := next((end for end in ends if end and end.time_ns == at_ns), None)) is None:
            return None
        reach = 0, -sum(piece.amount or 0 for piece in earlier), sum(piece.amount or 0 for piece in later)
        wanted = entry.reading - shown.value
        shift = min(max(wanted, min(reach)), max(reach))
        return _Edge(index, entry, shift) if abs(wanted - shift) < last_digit(entry) else None

    def _nearest(self, at_ns: int) -> int:
        """Return the cut with the nearest reading. A step that is in doubt stays after the boundary."""
        for index in range(self._cuts[at_ns], len(self._pieces)):
            piece = self._pieces[index]
            if piece.inner_doubts - _HARMLESS or piece.start_ns - at_ns > LOOK_AHEAD_NS:
                break
            if piece.first and piece.last and piece.last.time_ns > at_ns:
                if piece.last.time_ns - at_ns < min(at_ns - piece.first.time_ns, LOOK_AHEAD_NS):
                    return index + 1
                break
        return self._cuts[at_ns]
