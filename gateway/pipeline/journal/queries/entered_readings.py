"""Compares the readings that a user has entered with the recorded ones around them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from gateway.core.aggregates.counter_steps import in_counts
from gateway.core.consumption import MeterReading
from gateway.core.meter_entries import TENANT_KINDS, DatedEntry
from gateway.pipeline.journal.span_grid import HOUR_NS

LEEWAY_NS: Final = 24 * HOUR_NS  # a reading is often entered without its time of day


class InputChange(NamedTuple):
    """The first reading after a change of more than the link's address."""

    time_ns: int
    is_rescaled: bool  # False also if a release up to 0.5.0 noted the change, without its kind


class Mark(NamedTuple):
    """A reading from the history, or from `entry`."""

    time_ns: int
    value: float
    entry: DatedEntry | None = None
    scale_ns: int | None = None  # near a change of the scaling: a time with the scaling of the value
    is_misfit: bool = False  # the recorded readings contradict it


def entered_marks(
    entries: Sequence[DatedEntry],
    recorded: Sequence[MeterReading],
    changes: Sequence[InputChange],
    frozen: Collection[DatedEntry],
    *,
    may_fall: bool,
) -> list[Mark]:
    """Return the entered readings, oldest first.

    `recorded` has the trusted readings, oldest first, and `frozen` the replacements of frozen meters.
    """
    replacements = [entry for entry in entries if entry.kind == "replaced"]
    marks = [
        _compared(entry, recorded, changes, replacements, may_fall=may_fall)
        for entry in entries
        if entry.kind == "reading"
    ]
    # If the history has no reading for a move, or none of the old meter, the replacement has that of its day.
    needed_ns = {item.start_ns for item in entries if item.kind in TENANT_KINDS or item in frozen}
    needed_ns |= {
        item.start_ns for item in replacements if not recorded or item.end_ns <= recorded[0].time_ns
    }
    needed_ns -= {item.day_ns for item in entries if item.kind == "reading"}
    marks += [
        Mark(item.start_ns, item.old_reading, item) for item in replacements if item.start_ns in needed_ns
    ]
    marks += [Mark(item.end_ns - 1, item.reading, item) for item in replacements]
    return sorted(marks, key=lambda mark: mark.time_ns)


def without_repetitions(entries: Sequence[DatedEntry]) -> list[DatedEntry]:
    """Leave out a new meter's reading for the start of its first day. The replacement already has it."""
    replaced = {item.start_ns: item for item in entries if item.kind == "replaced"}
    return [
        item
        for item in entries
        if item.kind != "reading"
        or item.start_ns not in replaced
        or is_of_old_meter(item.start_ns + 1, item.reading, replaced[item.start_ns])
    ]


def last_digit(entry: DatedEntry) -> float:
    """Return by how much a reading by hand may be off, in the unit of its tag: decimals may be omitted."""
    return abs(entry.reading / entry.entry.reading) if entry.entry.reading else 1


def with_decimals(entry: DatedEntry, recorded: Sequence[MeterReading]) -> DatedEntry:
    """Return an entry whose rounded readings are not below the one before them, or above the one after."""
    if entry.kind not in {"reading", "replaced"}:
        return entry
    before = [item.value for item in recorded if is_of_old_meter(*item, entry)][-1:]
    after = [item.value for item in recorded if not is_of_old_meter(*item, entry)][:1]
    noted = entry.entry
    if entry.kind == "reading":
        return entry._replace(reading=_unrounded(entry.reading, noted.reading, before, after))
    return entry._replace(
        old_reading=_unrounded(entry.old_reading, noted.old_reading, before, ()),
        reading=_unrounded(entry.reading, noted.reading, (), after),
    )


def _unrounded(value: float, noted: float | None, before: Sequence[float], after: Sequence[float]) -> float:
    """`value` is `noted` in the unit of the tag. Move it by less than its last digit."""
    digit = (abs(value / noted) / in_counts(1, noted)) if noted else 0
    contradicting = [*(low for low in before if low > value), *(high for high in after if high < value)]
    return next((recorded for recorded in contradicting if abs(recorded - value) < digit), value)


def frozen_reading(entry: DatedEntry, recorded: Sequence[MeterReading]) -> MeterReading | None:
    """Return since when a replaced meter showed one value, for a day or more, although it counted further."""
    earlier = [item for item in recorded if item.time_ns <= entry.start_ns - LEEWAY_NS]
    noted = entry.entry.old_reading
    if not (earlier and noted and entry.old_reading):
        return None
    since_ns, value = earlier[-1]
    old = [item for item in recorded if since_ns < item.time_ns and is_of_old_meter(*item, entry)]
    if not old or old[-1].time_ns < entry.start_ns or any(item.value != value for item in old):
        return None
    shown = value * noted / entry.old_reading  # in the unit of the entry
    # The display may have more decimals than the register, or fewer.
    if min(in_counts(noted - shown, reading) for reading in (noted, shown)) < 1:
        return None
    return min(takewhile(lambda item: item.value == value, reversed(earlier)))


def is_of_old_meter(time_ns: int, value: float, replacement: DatedEntry) -> bool:
    """Return whether a reading precedes a replacement. On its day, the value decides."""
    if not replacement.start_ns < time_ns < replacement.end_ns:
        return time_ns <= replacement.start_ns
    return abs(replacement.old_reading - value) <= abs(value - replacement.reading)


def is_near(value: float, reading: float) -> bool:
    """Return whether a value looks as if it had the scaling of a reading."""
    return abs(value - reading) < abs(reading) / 2


def _compared(
    entry: DatedEntry,
    recorded: Sequence[MeterReading],
    changes: Sequence[InputChange],
    replacements: Sequence[DatedEntry],
    *,
    may_fall: bool,
) -> Mark:
    """Return a reading taken by hand, with what the recorded readings before and after it say about it."""
    at_ns, value = entry.start_ns, entry.reading
    earlier = [item for item in recorded if item.time_ns <= at_ns]
    later = [item for item in recorded if item.time_ns >= at_ns]
    low = next((item for item in reversed(earlier) if item.time_ns <= at_ns - LEEWAY_NS), None)
    high = next((item for item in later if item.time_ns >= at_ns + LEEWAY_NS), None)
    low, high = low or next(iter(earlier), None), high or next(reversed(later), None)
    since_ns, until_ns = low.time_ns if low else at_ns, high.time_ns if high else None
    mark = Mark(at_ns, value, entry)
    if any(
        since_ns < item.end_ns and (until_ns is None or item.start_ns < until_ns) for item in replacements
    ):
        return mark
    between = [
        item for item in changes if since_ns < item.time_ns and (until_ns is None or item.time_ns <= until_ns)
    ]
    if rescaled_ns := [item.time_ns for item in between if item.is_rescaled]:
        is_old = low is not None and is_near(value, low.value)
        if is_old and low and high:
            is_old = abs(value - low.value) <= abs(high.value - value)
        return mark._replace(scale_ns=rescaled_ns[0] - 1 if is_old else rescaled_ns[-1])
    if between or may_fall or (low and high and high.value < low.value):
        return mark
    is_too_low = low is not None and value < low.value - last_digit(entry)
    return mark._replace(
        is_misfit=is_too_low or (high is not None and value > high.value + last_digit(entry))
    )
