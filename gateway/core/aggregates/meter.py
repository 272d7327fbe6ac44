"""The meter rule: turns the readings of a counter into a total that continues across resets and dropouts.

`advance` is pure and sequential. Keep one `Meter` for each counter, and compare two of its states:

    start = Meter(50_000)
    end = advance_all(start, [50_001, 0, 50_003])
    increase(start, end), is_exact(start, end)  # 3, True

A jump counts an estimate at once, and the level before it is remembered. If the meter returns to that level,
all readings since then were wrong, and count nothing. Once it has counted on, the level is forgotten.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from itertools import takewhile
from typing import Any, Final, NamedTuple

from gateway.core.aggregates.counter_steps import (
    BURST_FACTOR,
    FEW_COUNTS,
    STEEP,
    in_counts,
    is_drop,
    is_leap,
    is_marker,
    is_steep,
    wrapped_increase,
)
from gateway.core.point import Point

WRONG_MAX: Final = 3  # readings in a row that may be wrong although they rise like a counter
LEVELS_MAX: Final = WRONG_MAX + 1  # jumps that are remembered at a time: these, and a real one
NEAR: Final = 4  # a reading is near a level if it is within this part of the jump
FLICKER: Final = 1000  # readings that move by less than this part of their return were a dropout
UNSAVED: Final = 16  # after a restart, a meter may lack this part of its total
FIRST_COUNTS: Final = 1000  # a counter may count less than this in its first step from 0
SIMILAR: Final = 2  # steep rises that differ by at most this factor may be the meter's pace
BATCH_COUNTS: Final = 10_000  # below this, similar rises to the very same reading are another batch
COLLAPSE: Final = 100  # a total that may fall was reset if one step leaves less than this part of it...
SUDDEN_COLLAPSE: Final = 10  # ...or than this part, if the step is `COLLAPSE` times the one before


class Step(enum.Enum):
    """The interpretation of a reading."""

    PLAIN = "plain"  # the difference counts; this includes a fall that is only noise
    START = "start"  # a large first rise from 0; the 0 may have been wrong
    CORRECTION = "correction"  # a drop that is not steep; it is subtracted
    WRAP = "wrap"  # the integer has overflowed
    RESET = "reset"  # a restart at 0, or another meter
    LEAP = "leap"  # a rise that looks like a register's error; it counts once the meter counts on from there
    RETURN = "return"  # back at a remembered level; the readings since then were wrong


class Level(NamedTuple):
    """The state of a meter before a jump or steep rise that a later reading may undo."""

    before: Any
    after: Any  # the reading to which it jumped
    offset: Any
    jumps: int

    @property
    def size(self) -> Any:
        """The height or depth of the jump."""
        return abs(self.after - self.before)


class Meter(NamedTuple):
    """The state of one counter. `Meter(reading)` is the state after its first reading."""

    last: Any  # the last reading
    offset: Any = 0  # the corrected total minus the reading
    jumps: int = 0  # the number of implausible steps that have not been undone
    levels: tuple[Level, ...] = ()  # oldest first
    # A total that may fall: its last plain step. Any other, while it has levels: its last steep pace.
    stride: Any = 0

    @property
    def total(self) -> Any:
        """The corrected total."""
        return self.last + self.offset


def dump_meter(meter: Meter) -> tuple[Any, ...]:
    """Return a meter as nested tuples. An offset beyond 64 bits is a string, which MessagePack can hold."""
    levels = [(before, after, _dump(offset), jumps) for before, after, offset, jumps in meter.levels]
    return meter.last, _dump(meter.offset), meter.jumps, tuple(levels), _dump(meter.stride)


def load_meter(fields: Sequence[Any]) -> Meter:
    """Return the meter that was stored as nested lists or tuples."""
    last, offset, jumps, stored, stride = Meter(*fields)
    levels = [Level(before, after, _load(earlier), count) for before, after, earlier, count in stored]
    return Meter(last, _load(offset), jumps, tuple(levels), _load(stride))


def _dump(number: Any) -> Any:
    return str(number) if isinstance(number, int) and number.bit_length() > 63 else number


def _load(number: Any) -> Any:
    return int(number) if isinstance(number, str) else number


def may_fall(point: Point) -> bool:
    """Return whether a tag is a total that counts in both directions: its `range` starts below zero.

    Any other total may still fall by a thousandth at each step, which `advance` takes as plain.
    """
    return point.low is not None and point.low < 0


def increase(start: Meter, end: Meter) -> Any:
    """Return what was counted between two states of a meter."""
    return end.last - start.last + (end.offset - start.offset)


def is_exact(start: Meter, end: Meter) -> bool:
    """Return whether `increase` is no estimate: every jump between the two states was undone there."""
    return start.jumps == end.jumps and start.offset == end.offset


def rebase(meter: Meter, reading: Any) -> Meter:
    """Return the state after the first reading of a replaced meter or a changed input. The total stays."""
    return Meter(reading, meter.total - reading, meter.jumps + 1)


def shift(meter: Meter, offset: Any, jumps: int) -> Meter:
    """Return a meter whose total and number of jumps are counted from another start."""
    levels = [Level(*level[:2], level.offset + offset, level.jumps + jumps) for level in meter.levels]
    return Meter(meter.last, meter.offset + offset, meter.jumps + jumps, tuple(levels), meter.stride)


def pass_over(meter: Meter, reading: Any) -> Meter:
    """Return the state after any number of steps that are known to be plain, up to `reading`."""
    if reading == meter.last:
        return meter
    levels = meter.levels and _open_levels(meter.levels, reading)
    return Meter(reading, meter.offset, meter.jumps, levels, meter.stride)


def advance(meter: Meter, reading: Any, *, may_fall: bool = False) -> tuple[Meter, Step]:
    """Return the state after the next good reading, and the interpretation of that reading."""
    if not meter.levels or (earlier := find_return(meter, reading, may_fall=may_fall)) is None:
        return _count(meter, reading, may_fall=may_fall)
    restored, step = _count(earlier, reading, may_fall=may_fall)
    if not _is_certain(meter.levels[len(earlier.levels)], meter, reading):
        restored = restored._replace(jumps=meter.jumps + 1)
    return restored, Step.RETURN if step in {Step.PLAIN, Step.START} else step


def advance_all(meter: Meter, readings: Sequence[Any], *, may_fall: bool = False) -> Meter:
    """Return the state after consecutive good readings."""
    for reading in readings:
        if reading != meter.last:
            meter = advance(meter, reading, may_fall=may_fall)[0]
    return meter


def _count(meter: Meter, reading: Any, *, may_fall: bool) -> tuple[Meter, Step]:
    """Count the step to a reading that is no return, and remember the level before it if it is a jump."""
    last, offset, jumps, levels, stride = meter
    if reading == last:
        return meter, Step.PLAIN
    step, counted = _interpret_signed(last, reading, stride) if may_fall else _interpret(last, reading)
    if step is Step.PLAIN and may_fall:
        return Meter(reading, offset, jumps, levels and _open_levels(levels, reading), abs(counted)), step
    if not (levels or may_fall):
        stride = 0
    is_doubtful = False
    if step is Step.PLAIN:
        if levels and last == levels[-1].after > levels[-1].before:
            offset = levels[-1].offset  # a leap persists
        if not is_steep(last, reading):
            return Meter(reading, offset, jumps, levels and _open_levels(levels, reading), stride), step
        if _sets_pace(meter, reading):
            *_, first = takewhile(_is_counted_rise, reversed(_run(meter)))
            jumps, levels, stride = first.jumps, _open_levels(levels[:-1], reading), reading - last
        elif not (last or levels) and in_counts(reading, reading) >= FIRST_COUNTS:
            step = Step.START
        else:
            is_doubtful = _is_large_after_jump(meter, reading)
    if len(levels) >= LEVELS_MAX:
        smallest = min(levels, key=lambda level: level.size)
        levels = tuple([level for level in levels if level is not smallest])
    levels = (*levels, Level(last, reading, offset, jumps))
    if step in {Step.WRAP, Step.RESET, Step.LEAP}:
        offset += last + counted - reading
    return Meter(reading, offset, jumps + (is_doubtful or step is not Step.PLAIN), levels, stride), step


def _interpret(before: Any, after: Any) -> tuple[Step, Any]:
    """Return the kind of a step of a total that only rises, and the best estimate of what was counted."""
    if after > before:
        return (Step.LEAP, 0) if is_leap(before, after) else (Step.PLAIN, after - before)
    if not is_drop(before, after):
        return Step.PLAIN, after - before
    if (wrapped := wrapped_increase(before, after)) is not None:
        return Step.WRAP, wrapped
    if before - after <= STEEP * abs(before):
        return Step.CORRECTION, after - before
    return Step.RESET, after if 0 < after < before / 2 else 0  # a higher one is another meter's


def _interpret_signed(before: Any, after: Any, stride: Any) -> tuple[Step, Any]:
    """Like `_interpret`, for a total that may fall. Only a sudden collapse to about 0 is a reset."""
    if after < 0 < before and (wrapped := wrapped_increase(before, after)) is not None:
        return Step.WRAP, wrapped
    if before < 0 < after and (wrapped := wrapped_increase(after, before)) is not None:
        return Step.WRAP, -wrapped
    if is_leap(before, after) if after > before else is_leap(-before, -after):
        return Step.LEAP, 0
    size = abs(before)
    if abs(after) * COLLAPSE <= size and size > (BURST_FACTOR * stride if stride else FEW_COUNTS):
        return Step.RESET, after
    if abs(after) * SUDDEN_COLLAPSE <= size and size > COLLAPSE * (stride or FEW_COUNTS):
        return Step.RESET, after
    return Step.PLAIN, after - before


def find_return(meter: Meter, reading: Any, *, may_fall: bool = False) -> Meter | None:
    """Return the state before the wrong readings, if a new reading is back at a remembered level."""
    if reading == meter.last:
        return None
    for index, level in enumerate(meter.levels):
        is_back = _is_back(level, meter.last, reading, may_fall=may_fall)
        if is_back and not _counts_past(level, meter, reading):
            earlier = Meter(level.before, level.offset, level.jumps, meter.levels[:index], meter.stride)
            return find_return(earlier, reading, may_fall=may_fall) or earlier
    return None


def _is_back(level: Level, last: Any, reading: Any, *, may_fall: bool) -> bool:
    """Return whether a step leads back to a level: the nearer to it, the more the meter has moved since."""
    if last == level.after and _is_leap(level):
        return is_drop(abs(last), abs(reading))
    sign = -1 if may_fall and level.before < 0 else 1  # so that a dropout is always a drop
    before, after, last, reading = sign * level.before, sign * level.after, sign * last, sign * reading
    lack_max = level.size / (NEAR if may_fall else UNSAVED) if after < before else 0
    is_towards = reading > last if last < before else is_drop(last, reading)
    is_short = is_drop(before, reading) and before - reading > lack_max
    if not is_towards or is_short or is_marker(before) or is_leap(before, reading):
        return False
    if last == after or last < after < before:
        return bool(before or in_counts(after, after) >= FIRST_COUNTS)
    if abs(reading - last) > BURST_FACTOR * abs(last - after):
        return bool((reading - before) * NEAR <= min(before, level.size))
    is_close = not (is_drop(before, reading) or is_steep(before, reading))
    is_jump = reading < last or is_steep(last, reading)
    return is_close and is_jump and _is_large(before, reading) and not may_fall


def _is_certain(level: Level, meter: Meter, reading: Any) -> bool:
    """Return whether no reset and no real rise explains a return equally well."""
    top = meter.levels[-1]
    last = top.before if meter.last == top.after and _is_leap(top) else meter.last
    has_counted = level.after not in (last, top.before)  # in several steps, as a daily counter does
    factor = FLICKER if has_counted else BURST_FACTOR
    is_sudden = abs(reading - last) > factor * (abs(last) - abs(level.after))
    is_dropout = abs(level.after) < abs(level.before) and _is_large(level.size, level.before, reading)
    is_near = (abs(reading) - abs(level.before)) * NEAR <= level.size
    return bool(is_dropout and is_sudden and is_near) or (level is top and last != meter.last)


def _counts_past(level: Level, meter: Meter, reading: Any) -> bool:
    """Return whether a meter reaches a level by counting at its own pace, as in the next batch."""
    is_like_level = _is_counted_rise(level) and _is_similar(reading - meter.last, level.size)
    if not (is_like_level or _repeats_rise(meter, reading)):
        return False
    is_batch = reading == level.before and in_counts(reading, reading, meter.last) < BATCH_COUNTS
    return is_batch or _fits_pace(meter, reading)


def _sets_pace(meter: Meter, reading: Any) -> bool:
    """Return whether similar rises are counting. A few may be wrong, so they must not erase a level."""
    if not _repeats_rise(meter, reading):
        return False
    run = _run(meter)
    return len(run) >= WRONG_MAX or _fits_pace(meter, reading) or bool(_open_levels(run[:1], reading))


def _fits_pace(meter: Meter, reading: Any) -> bool:
    """Return whether a steep rise suits a meter: it has kept such a pace, or is too young to have one."""
    run = _run(meter)
    origin = run[0].before if run else meter.last
    is_young = in_counts(abs(origin), origin, reading, *(level.after for level in run)) < FIRST_COUNTS
    return is_young or bool(reading - meter.last <= BURST_FACTOR * meter.stride)


def _run(meter: Meter) -> tuple[Level, ...]:
    """Return the levels of the consecutive jumps and steep rises that led to the last reading."""
    start, reading = len(meter.levels), meter.last
    while start and meter.levels[start - 1].after == reading:
        start -= 1
        reading = meter.levels[start].before
    return meter.levels[start:]


def _repeats_rise(meter: Meter, reading: Any) -> bool:
    """Return whether a rise is like the steep one just before it."""
    if not meter.levels:
        return False
    level, rise = meter.levels[-1], reading - meter.last
    return meter.last == level.after and _is_counted_rise(level) and _is_similar(rise, level.size)


def _is_large_after_jump(meter: Meter, reading: Any) -> bool:
    """Return whether a rise is so large, while a jump is open, that it may be a wrong reading too."""
    rise = reading - meter.last
    if in_counts(rise, meter.last, reading) < FIRST_COUNTS or rise <= BURST_FACTOR * meter.stride:
        return False
    return any(
        level.jumps != meter.jumps and rise * (BURST_FACTOR - 1) >= level.size for level in meter.levels
    )


def _is_counted_rise(level: Level) -> bool:
    return level.after > level.before >= 0 and not _is_leap(level)


def _is_similar(rise: Any, other: Any) -> bool:
    return bool(other / SIMILAR <= rise <= other * SIMILAR)


def _is_leap(level: Level) -> bool:
    sign = -1 if level.after < min(0, -abs(level.before)) else 1
    return is_leap(sign * level.before, sign * level.after)


def _is_large(amount: Any, *readings: Any) -> bool:
    """Return whether an amount is more than any counter may count by chance."""
    return bool(in_counts(abs(amount), amount, *readings) >= FEW_COUNTS)


def _open_levels(levels: tuple[Level, ...], reading: Any) -> tuple[Level, ...]:
    """Forget the latest jumps, as far as the meter has confirmed them by counting on to `reading`."""
    while levels:
        level = levels[-1]
        is_distinct = abs(level.after) < abs(level.before) or _is_large(level.before) or _is_leap(level)
        if is_distinct and abs(reading - level.after) * (BURST_FACTOR - 1) < level.size:
            break
        levels = levels[:-1]
    return levels
