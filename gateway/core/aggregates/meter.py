"""The meter rule: turns the readings of a counter into a total that continues across resets and dropouts.

`advance` is pure and sequential. Keep one `Meter` for each counter, and compare two of its states:

    start = Meter(50_000)
    end = advance_all(start, [50_001, 0, 50_003])
    increase(start, end), is_exact(start, end)  # 3, True

A drop is first taken for a reset, and the level before it is remembered. If the counter returns to that
level, the drop was a dropout, and the total is again what it would have been without it. The same holds for
the level before a steep rise. A rise that persists counts.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from operator import le
from typing import Any, Final, NamedTuple

from gateway.core.aggregates.counter_steps import (
    BURST_FACTOR,
    FEW_COUNTS,
    STEEP,
    has_odd_rise,
    in_counts,
    is_drop,
    is_leap,
    is_marker,
    is_recovery,
    is_steep,
    wrapped_increase,
)
from gateway.core.point import Point

LEVELS_MAX: Final = 3  # jumps that are remembered at a time
NEAR: Final = 4  # a reading is back at a level if it is within this part of the jump, or of the level
COLLAPSE: Final = 100  # a total that may fall was reset if one step leaves less than this part of it...
SUDDEN_COLLAPSE: Final = 10  # ...or than this part, if the step is `COLLAPSE` times the one before


class Step(enum.Enum):
    """The interpretation of a reading."""

    PLAIN = "plain"  # the difference counts; this includes a fall that is only noise
    CORRECTION = "correction"  # a drop that is not steep, or is back from a steep rise; it is subtracted
    WRAP = "wrap"  # the integer has overflowed
    RESET = "reset"  # a restart at 0 or another meter, unless a later step is `DROPOUT` or `RECOVERY`
    LEAP = "leap"  # a rise that looks like a register's error; it counts once the meter counts on from there
    DROPOUT = "dropout"  # the previous reading was wrong, and this one is back at the level before it
    RECOVERY = "recovery"  # the meter counted from 0 for a while, and is back at its level


class Level(NamedTuple):
    """The state of a meter before a jump or steep rise that a later reading may undo."""

    before: Any
    after: Any  # the reading to which it jumped
    offset: Any
    jumps: int


class Meter(NamedTuple):
    """The state of one counter. `Meter(reading)` is the state after its first reading."""

    last: Any  # the last reading
    offset: Any = 0  # the corrected total minus the reading
    jumps: int = 0  # the number of implausible steps that have not been undone
    levels: tuple[Level, ...] = ()  # oldest first
    stride: Any = 0  # the size of the last plain step; only for a total that may fall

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
    last, offset, jumps, levels, stride = meter
    if reading == last:
        return meter, Step.PLAIN
    if levels and (undone := _undo_jump(meter, reading, may_fall=may_fall)) is not None:
        return undone
    step, counted = _interpret_signed(last, reading, stride) if may_fall else _interpret(last, reading)
    if step is Step.PLAIN:
        stride = abs(counted) if may_fall else 0
        if levels and not may_fall and last == levels[-1].after > levels[-1].before:
            offset = levels[-1].offset  # the rise persists
        levels = levels and _open_levels(levels, reading)
        if not may_fall and is_steep(last, reading):
            levels = (*levels, Level(last, reading, offset, jumps))[-LEVELS_MAX:]
        return Meter(reading, offset, jumps, levels, stride), step
    if not may_fall and levels and _is_steep_rise(levels[-1]):
        levels = levels[:-1]
    if abs(reading) < abs(last):  # an open drop has become deeper
        levels = tuple([old._replace(after=reading) if _is_deeper(old, reading) else old for old in levels])
    levels = (*levels, Level(last, reading, offset, jumps))[-LEVELS_MAX:]
    if step is not Step.CORRECTION:
        offset += last + counted - reading
    return Meter(reading, offset, jumps + 1, levels, stride), step


def advance_all(meter: Meter, readings: Sequence[Any], *, may_fall: bool = False) -> Meter:
    """Return the state after consecutive good readings. Plain rises need no call for each."""
    if not may_fall and not meter.levels:
        values = (meter.last, *readings)
        if all(map(le, values, readings)) and not has_odd_rise(values):
            return Meter(values[-1], meter.offset, meter.jumps)
    for reading in readings:
        if reading != meter.last:
            meter = advance(meter, reading, may_fall=may_fall)[0]
    return meter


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


def _undo_jump(meter: Meter, reading: Any, *, may_fall: bool) -> tuple[Meter, Step] | None:
    """Return the result of `advance` if the reading shows that a remembered jump was not real."""
    for index, level in enumerate(meter.levels):
        earlier = Meter(level.before, level.offset, level.jumps, meter.levels[:index], meter.stride)
        if not may_fall and level.after > level.before and level.offset == meter.offset:  # a counted rise
            if is_drop(meter.last, reading) and _is_back(level, reading):
                restored = advance(earlier, reading)[0]
                return restored._replace(jumps=meter.jumps + 1), Step.CORRECTION
            continue
        # Mirror a negative total, so that a dropout is always a drop.
        sign = -1 if may_fall and level.before < 0 else 1
        peak, trough, last, after = sign * level.before, sign * level.after, sign * meter.last, sign * reading
        if trough > peak or (may_fall and -trough > peak):  # a leap
            if last == trough and is_drop(abs(last), abs(after)):
                restored, step = advance(earlier, reading, may_fall=may_fall)
                return restored, Step.DROPOUT if step is Step.PLAIN else step
            continue
        if after <= last or is_marker(peak) or is_leap(peak, after):
            continue
        depth = peak - trough
        if last == trough and (not is_drop(peak, after) or (may_fall and peak - after <= depth / NEAR)):
            step = Step.DROPOUT
        elif is_recovery(peak, trough, last, after):
            step = Step.RECOVERY
        else:
            continue
        is_clear = (
            in_counts(depth, peak, after) >= FEW_COUNTS  # or else it may have been reset, and counted as much
            and after - peak <= depth / NEAR
            and (may_fall or not is_drop(peak, after))
        )
        return earlier._replace(last=reading, jumps=level.jumps if is_clear else meter.jumps + 1), step
    return None


def _is_steep_rise(level: Level) -> bool:
    """Return whether a level precedes a rise that has been counted."""
    return level.after > level.before and not is_leap(level.before, level.after)


def _is_back(level: Level, reading: Any) -> bool:
    """Return whether a reading continues from the level before a rise, rather than from a reset to 0."""
    before, after = level[:2]
    is_near = (reading - before) * NEAR <= max(before, (after - before) * STEEP)
    return bool(before > 0 and not is_drop(before, reading) and (is_near or reading >= after / 2))


def _is_deeper(level: Level, reading: Any) -> bool:
    return bool(abs(reading) < abs(level.after) < abs(level.before))


def _open_levels(levels: tuple[Level, ...], reading: Any) -> tuple[Level, ...]:
    """Return the levels to which a counter can still return after it has counted on to `reading`."""
    return tuple(
        [
            level
            for level in levels
            if (abs(level.after) < abs(level.before) or is_leap(level.before, level.after))
            and abs(reading - level.after) * (BURST_FACTOR - 1) < abs(level.before - level.after)
        ]
    )
