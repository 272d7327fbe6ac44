"""Compares new readings and replacements with the readings that a meter already has.

An entry fits if it lies between two consecutive readings around its day. Where no later reading limits it,
the meter must also have been able to count that much, or the rise must at least not look like an extra digit.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from gateway.core.aggregates.meter import may_fall
from gateway.core.consumption import Consumption, MeterReading
from gateway.core.meter_entries import DatedEntry
from gateway.features.consumption.building import Building, BuildingSource, Results
from gateway.features.consumption.meters import Meter
from gateway.features.consumption.periods import DAY_NS, day_bounds, local_time
from gateway.features.consumption.texts import period_title, reading_text
from gateway.pipeline.journal.queries.entered_readings import last_digit, without_repetitions

_AROUND_NS: Final = 62 * DAY_NS  # the readings that are compared, before and after an entry
_PEAK_FACTOR: Final = 3  # a meter may count this much faster than on its busiest day
_EXTRA_DIGIT: Final = 10  # multiplies a reading by at least this
_EXPLAINED: Final = 5  # entries of one request
_NEGATIVE: Final = "the reading is below 0"
_BACKWARDS: Final = "the meter would have run backwards"
_TOO_FAST: Final = "the meter would have counted much faster than before"
_UNCHECKED: Final = "the reading would have grown tenfold, as with an extra digit"


class KnownReadings:
    """The recorded and entered readings of one meter, in the unit of its tag."""

    def __init__(
        self, meter: Meter, periods: Sequence[Consumption] | str, entries: Sequence[DatedEntry]
    ) -> None:
        self._meter: Final = meter
        self._periods: Final = () if isinstance(periods, str) else periods
        entries = without_repetitions(entries)
        self._by_hand: Final = sorted(
            MeterReading(e.start_ns, e.reading) for e in entries if e.kind == "reading"
        )
        self._replaced: Final = [item for item in entries if item.kind == "replaced"]
        left_out = [item for item in entries if item.kind == "leave-out"]
        known = {end for item in self._periods for end in (item.first, item.last) if end}
        known = {
            end for end in known if not any(item.start_ns <= end.time_ns < item.end_ns for item in left_out)
        }
        known.update(self._by_hand)
        for item in entries:
            if item.kind == "replaced":  # its readings are from some time of its day
                known.discard(MeterReading(item.start_ns, item.old_reading))
                known |= {
                    MeterReading(item.start_ns + 1, item.old_reading),
                    MeterReading(item.end_ns - 1, item.reading),
                }
        self._readings: Final = sorted(known)

    def around(self, day_ns: int, without: MeterReading | None = None) -> list[MeterReading]:
        """Return the readings of a day, the one before them and the one after."""
        start, end = (bisect_left(self._readings, (at_ns,)) for at_ns in (day_ns, day_ns + DAY_NS))
        others = [item for item in self._readings[max(0, start - 1) : end + 1] if item != without]
        return others[1:] if len(others) > 1 and others[1].time_ns == day_ns else others

    def _misfit(self, entry: DatedEntry, day_ns: int) -> str | None:
        """Return why an entry would not fit on a day."""
        is_reading, end_ns = entry.kind == "reading", day_ns + DAY_NS
        own = MeterReading(entry.start_ns, entry.reading) if is_reading else None
        old, digit = entry.reading if is_reading else entry.old_reading, last_digit(entry)
        only_rises, cause = not may_fall(self._meter.point), _BACKWARDS
        if only_rises and min(old, entry.reading) < 0:
            return _NEGATIVE
        if only_rises and is_reading and self._is_out_of_order(entry, day_ns):
            return _BACKWARDS
        steps = [
            (before, after)
            for before, after in pairwise([None, *self.around(day_ns, own), None])
            if not ((before and before.time_ns >= end_ns) or (after and after.time_ns <= day_ns))
        ]
        if only_rises and not is_reading:  # where the reading falls, that is the replacement
            steps = [(a, b) for a, b in steps if a and b and b.value <= a.value - digit] or steps
        for before, after in steps:
            rises = [old - before.value if before else 0, after.value - entry.reading if after else 0]
            if min(rises) <= -digit and only_rises:
                continue
            if is_reading and before and after:
                return None
            pace = self._pace(own)
            length_ns = (after.time_ns if after else end_ns) - (before.time_ns if before else day_ns)
            if not is_reading and after and after.time_ns < end_ns:  # the new meter has had a day at most
                old_pace = rises[0] / max(length_ns, DAY_NS)
                known_pace = max(old_pace, pace or 0)
                if known_pace > 0 and rises[1] > _PEAK_FACTOR * known_pace * DAY_NS + digit:
                    cause = _TOO_FAST
                    continue
            if pace is None:
                level = max(abs(before.value) if before else 0, abs(entry.reading) if after else 0)
                limit, cause = max(digit, (_EXTRA_DIGIT - 1) * level - digit), _UNCHECKED
                if level < _EXTRA_DIGIT * digit and length_ns > DAY_NS:
                    return None  # a new meter soon multiplies a reading of one digit
            else:
                # The season changes the pace, but a slip in the digits changes a reading by far more.
                level = min([abs(old), *(abs(item.value) for item in (before, after) if item)])
                limit = _PEAK_FACTOR * pace * max(length_ns, DAY_NS) + digit + is_reading * level / 2
                cause = _TOO_FAST
            if sum(abs(rise) for rise in rises if not -digit < rise < 0) <= limit:
                return None
        return cause

    def _is_out_of_order(self, entry: DatedEntry, day_ns: int) -> bool:
        """Return whether two readings by hand that both have a time of one day contradict each other."""
        day = range(day_ns + 1, day_ns + DAY_NS)
        if entry.start_ns not in day or any(item.day_ns == day_ns for item in self._replaced):
            return False
        start, end = (bisect_left(self._by_hand, (at_ns,)) for at_ns in (day.start, day.stop))
        return any(
            (value - entry.reading if time_ns < entry.start_ns else entry.reading - value)
            >= last_digit(entry)
            for time_ns, value in self._by_hand[start:end]
        )

    def fits(self, entry: DatedEntry) -> bool:
        """Return whether an entry fits on its own day."""
        return self._misfit(entry, entry.day_ns) is None

    def problem(self, entry: DatedEntry, building: Building) -> str:
        """Return why an entry does not fit, with the readings and the day that would. It tries every day."""
        cause = self._misfit(entry, entry.day_ns)
        meter, convert = self._meter, self._meter.converter()
        near = self.around(entry.day_ns, MeterReading(entry.start_ns, entry.reading))
        shown = " and ".join(
            f"{reading_text(convert(value), meter.kind.unit)} {meter.kind.unit} on "
            + local_time(time_ns, building.zone)[:16].replace("T", " at ")
            for time_ns, value in dict.fromkeys(near[:1] + near[-1:])
        )
        text = f"the entry does not fit the readings of {meter.point.name}, because {cause}"
        text += f". It has {shown}" if shown else ""
        days_ns = [item.start_ns for item in self._periods if item.end_ns - item.start_ns > DAY_NS // 2]
        days_ns.sort(key=lambda at_ns: abs(at_ns - entry.day_ns))
        fitting = (at_ns for at_ns in days_ns if self._is_enclosed(at_ns) and not self._misfit(entry, at_ns))
        if (day_ns := next(fitting, None)) is not None:
            text += f". It would fit on {period_title(local_time(day_ns, building.zone)[:10])}"
        return text + (f". Readings include the CT ratio of {meter.ratio:g}" if meter.ratio != 1 else "")

    def _is_enclosed(self, day_ns: int) -> bool:
        return bool(self._readings) and self._readings[0].time_ns <= day_ns < self._readings[-1].time_ns

    def _pace(self, without: MeterReading | None) -> float | None:
        """Return the most that the meter has counted in a nanosecond, over a day or more."""
        steps = [(p.first, p.last, p.amount) for p in self._periods if not p.inner_doubts]
        # Each entry has the reading with which a step ends, and the one with which the next begins.
        entered = [(item, item) for item in self._by_hand if item != without]
        entered += [
            (MeterReading(item.start_ns + 1, item.old_reading), MeterReading(item.end_ns - 1, item.reading))
            for item in self._replaced
        ]
        steps += [
            (first, last, last.value - first.value) for (_, first), (last, _) in pairwise(sorted(entered))
        ]
        paces = (
            abs(amount) / max(last.time_ns - first.time_ns, DAY_NS)
            for first, last, amount in steps
            if first and last and amount is not None and first.time_ns < last.time_ns
        )
        return max(paces, default=None)


async def misfits(
    source: BuildingSource, building: Building, new: Sequence[tuple[Meter, DatedEntry]]
) -> list[tuple[int, str]]:
    """Return the position of each new entry that does not fit, and the reason for the first few."""
    times_ns, ids = [entry.day_ns for _, entry in new], {entry.id for _, entry in new}
    bounds_ns = day_bounds(
        min(times_ns) - _AROUND_NS, min(max(times_ns) + _AROUND_NS, building.now_ns), building.zone
    )
    replaced_ns = [entry.day_ns for _, entry in new if entry.kind == "replaced"]
    hours_ns = [at_ns + DAY_NS // 24 * hour for at_ns in replaced_ns for hour in range(23)]
    meters = {meter.point.name: meter for meter, _ in new}
    periods = await source.read(building, [*meters.values()], sorted({*bounds_ns, *hours_ns}), without=ids)
    return await asyncio.to_thread(_misfits_among, periods, building, new)


def _misfits_among(
    periods: Results, building: Building, new: Sequence[tuple[Meter, DatedEntry]]
) -> list[tuple[int, str]]:
    ids, meters = {entry.id for _, entry in new}, {meter.point.name: meter for meter, _ in new}
    entries = {
        name: [item for item in building.entries.get(name, ()) if item.id not in ids] for name in meters
    }
    for meter, entry in new:
        entries[meter.point.name] += [entry] * (entry.kind == "reading")
    known = {name: KnownReadings(meter, periods[name], entries[name]) for name, meter in meters.items()}
    found: list[tuple[int, str]] = []
    for position, (meter, entry) in enumerate(new):
        if not (readings := known[meter.point.name]).fits(entry):
            found.append((position, readings.problem(entry, building) if len(found) < _EXPLAINED else ""))
    return found
