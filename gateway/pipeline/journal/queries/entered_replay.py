"""The replay for bills and entries. It cuts the periods into pieces for `entered_steps` and `boundaries`."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise, starmap
from typing import Any, Final

import msgspec

from gateway.core.aggregates.meter import may_fall
from gateway.core.changes.past_points import is_only_moved, is_rescaled
from gateway.core.consumption import Consumption, MeterReading, joined
from gateway.core.meter_entries import TENANT_KINDS, DatedEntry
from gateway.core.point import Point
from gateway.core.samples import Sample
from gateway.pipeline.journal.queries.boundaries import LOOK_AHEAD_NS, Boundaries, BoundaryRule
from gateway.pipeline.journal.queries.entered_readings import (
    LEEWAY_NS,
    InputChange,
    is_of_old_meter,
    without_repetitions,
)
from gateway.pipeline.journal.queries.entered_steps import corrected
from gateway.pipeline.journal.queries.meter_replay import MeterReplay
from gateway.pipeline.journal.segment_index import Run


def cuts_ns(entries: Iterable[DatedEntry], boundaries_ns: Sequence[int]) -> set[int]:
    """Return the times within a range at which entries need the meter's reading."""
    start_ns, end_ns = boundaries_ns[0], boundaries_ns[-1]
    times_ns = (at_ns for entry in entries for at_ns in (*entry[:2], *_reach_ns(entry)))
    return {at_ns for at_ns in times_ns if start_ns < at_ns < end_ns}


def needed_ns(entries: Sequence[DatedEntry], start_ns: int, end_ns: int) -> tuple[int, int]:
    """Return the range that a replay must cover to have the readings around the entries at its ends."""
    others = [entry for entry in entries if entry.kind in {"same", "reading", "replaced"}]
    reaches = [_reach_ns(entry) for entry in others if entry.kind != "same"]
    reaches += [
        (entry.start_ns, entry.end_ns + LEEWAY_NS)
        for entry in entries
        if entry.kind == "leave-out"
        and any(other.start_ns <= entry.end_ns and entry.start_ns <= other.end_ns for other in others)
    ]
    by_hand_ns = [entry.start_ns for entry in entries if entry.kind == "reading"]
    if 0 < (ahead_ns := next((at_ns for at_ns in by_hand_ns if at_ns >= end_ns), 0) - end_ns) < LOOK_AHEAD_NS:
        end_ns += ahead_ns  # it may be the nearest reading
    for since_ns, until_ns in sorted(reaches, reverse=True):
        if since_ns < start_ns <= until_ns:
            start_ns = since_ns
    for since_ns, until_ns in sorted(reaches):
        if since_ns <= end_ns < until_ns:
            end_ns = until_ns
    return start_ns, end_ns


def _reach_ns(entry: DatedEntry) -> tuple[int, int]:
    before_ns = LEEWAY_NS if entry.kind in {"reading", "replaced"} else 0
    return entry.start_ns - before_ns, entry.end_ns + (LEEWAY_NS if entry.kind == "reading" else 0)


class EnteredReplay(MeterReplay):
    """Like `MeterReplay`. A period in which the tenant may change also has `parts`."""

    def __init__(
        self,
        point: Point,
        boundaries_ns: Sequence[int],
        runs: Mapping[int, Run],
        late: Sequence[Sample],
        entries: Sequence[DatedEntry],
        rule: BoundaryRule | None,
    ) -> None:
        entries = without_repetitions(entries)
        self._rule: Final = rule
        self.interval_ns = rule.interval_ns if rule else 0
        self._requested_ns: Final = boundaries_ns
        # It grows while the base class uses it, but only after the period of the last reading.
        self._cuts_ns: Final = sorted({*boundaries_ns, *cuts_ns(entries, boundaries_ns)})
        self._moves_ns: Final = cuts_ns(
            [item for item in entries if item.kind in TENANT_KINDS], boundaries_ns
        )
        self._bounds_ns: Final = sorted({*boundaries_ns, *self._moves_ns})  # of all figures
        self._entries: Final = entries
        self._open: Final = sorted(  # no reading follows yet
            [entry for entry in entries if entry.kind not in TENANT_KINDS], key=lambda entry: -entry.end_ns
        )
        self._before: MeterReading | None = None  # the last reading before the range
        self._after: MeterReading | None = None  # and an early one after it
        self._last_old: Final[dict[str, MeterReading]] = {}  # on the day of each replacement, by its id
        self._changes: Final[list[InputChange]] = []
        # The starts of later replacements, as long as the meter may be frozen until one of them.
        self._awaited_ns = [
            item.start_ns for item in entries if item.kind == "replaced" and item.start_ns > boundaries_ns[-1]
        ]
        self._later: Final[list[MeterReading]] = []  # the readings that decide this
        super().__init__(point, self._cuts_ns, runs, late)

    @property
    def needs_later_readings(self) -> bool:
        """Whether readings after the last period can still change a result."""
        return bool(self._awaited_ns and self.last) or super().needs_later_readings

    def rise_to(self, sample: Sample, first: Any, first_ns: int) -> bool:
        """Take the fast path, except for the first change after the range."""
        return not self._ends_stillness(sample) and super().rise_to(sample, first, first_ns)

    def add(self, sample: Sample, omitted: Sequence[Any] | None = None) -> None:
        """Add the next sample, and end a piece after it if it is the first one since an entry."""
        if not self._entries:
            super().add(sample, omitted)
            return
        self._note_readings_around()
        while self._open and self.last is not None and self._open[-1].end_ns <= self.last.time_ns:
            self._open.pop()
        ended = [entry for entry in self._open if entry.end_ns <= sample.time_ns]
        if not ended:
            super().add(sample, omitted)
            return
        if self._cuts_ns[0] <= sample.time_ns < self._cuts_ns[-1]:
            self._cut_after(sample)
        is_explained = any(entry.kind != "reading" for entry in ended)
        is_spanning = self.last is not None and self._follows_outage(self.last, sample)
        if is_explained and self.amounts is not None:  # no later reading undoes what an entry overrules
            self.amounts.forget_jumps()
        super().add(sample, omitted)
        if is_explained and is_spanning and self.amounts is not None:
            self.amounts.forget_jumps()

    def finish(self) -> list[Consumption]:
        """Return the result of each requested period."""
        self._note_readings_around()
        if self.last is not None:
            self._note_stillness(self._held_until_ns(self.last))
        pieces = super().finish()
        first = next((piece.first for piece in pieces if piece.first is not None), None)
        before = first if first is not None and first.time_ns <= self._cuts_ns[0] else self._before
        around = before, self._after, *self._last_old.values(), *self._later
        if self._entries:
            pieces = corrected(pieces, self._entries, around, self._changes, may_fall=may_fall(self.point))
        index = {at_ns: number for number, at_ns in enumerate(self._cuts_ns)}
        between = (
            Boundaries(pieces, self._entries, self._rule).period
            if self._rule
            else lambda start_ns, end_ns: joined(pieces[index[start_ns] : index[end_ns]])
        )
        periods = []
        for start_ns, end_ns in pairwise(self._requested_ns):
            period = between(start_ns, end_ns)
            if moves_ns := sorted(at_ns for at_ns in self._moves_ns if start_ns < at_ns < end_ns):
                parts = starmap(between, pairwise((start_ns, *moves_ns, end_ns)))
                period = msgspec.structs.replace(period, parts=tuple(parts))
            periods.append(period)
        return periods

    def _add_reading(self, sample: Sample, omitted: Sequence[Any] | None) -> None:
        if self._rule and self._rule.may_move and self.last and sample.time_ns >= self.end_ns:
            at_ns = self._bounds_ns[max(0, bisect_right(self._bounds_ns, sample.time_ns) - 1)]
            if 0 <= sample.time_ns - at_ns < at_ns - self._step_start_ns(self.last, sample, omitted):
                self._cut_after(sample)  # it is the nearest reading to that boundary
        is_first_change = self._ends_stillness(sample)
        if is_first_change and self.last is not None:
            self._note_stillness(self._step_start_ns(self.last, sample, omitted))
        super()._add_reading(sample, omitted)
        if is_first_change and self.meter is not None:
            self._later.append(MeterReading(sample.time_ns, self.meter.last))

    def _cut_after(self, sample: Sample) -> None:
        index = bisect_left(self._cuts_ns, cut_ns := sample.time_ns + 1)
        if self._cuts_ns[index : index + 1] != [cut_ns]:
            self._cuts_ns.insert(index, cut_ns)

    def _ends_stillness(self, sample: Sample) -> bool:
        if not self._awaited_ns or sample.time_ns < self._cuts_ns[-1]:
            return False
        return self.meter is not None and sample.value != self.meter.last

    def _note_stillness(self, until_ns: int) -> None:
        """Note that the reading at the end of the range has held until a time."""
        assert self.meter is not None
        self._later.extend(
            MeterReading(at_ns, self.meter.last) for at_ns in self._awaited_ns if at_ns <= until_ns
        )
        self._awaited_ns = []

    def _change_input(self, last: Sample, sample: Sample, value: Any) -> None:
        if not is_only_moved(last, sample):
            self._changes.append(InputChange(sample.time_ns, is_rescaled(last, sample)))
        super()._change_input(last, sample, value)

    def _note_readings_around(self) -> None:
        if self.meter is None or self.last is None:
            return
        time_ns, value = self.last.time_ns, self.meter.last
        if time_ns < self._cuts_ns[0]:
            self._before = MeterReading(time_ns, value)
        elif self._after is None and time_ns >= self._cuts_ns[-1]:
            self._after = MeterReading(time_ns, value)
        for entry in self._open:
            if (
                entry.start_ns < time_ns
                and entry.kind == "replaced"
                and is_of_old_meter(time_ns, value, entry)
            ):
                self._last_old[entry.id] = MeterReading(time_ns, value)
