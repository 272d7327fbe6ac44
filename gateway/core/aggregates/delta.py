"""The function `delta`: the increase of a counter in a period, by the rule in `meter`.

Windows and the history join the states of adjacent periods in any grouping. A period's readings are first
interpreted by themselves. If the period before it leaves a jump open, its changes are interpreted again.
A carried period has known that jump from its start, so it can be added even if it has kept only some changes.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise, starmap
from operator import le
from typing import Any, Final

from msgspec.structs import replace

from gateway.core.aggregates.counter_steps import (
    BURST_FACTOR,
    STEEP,
    WORD,
    has_marker,
    has_odd_rise,
    is_drop,
    is_odd_rise,
    is_steep,
)
from gateway.core.aggregates.delta_state import (
    DOUBT,
    HAS_VALUE,
    LAST,
    PACE,
    RISE,
    Change,
    CounterRule,
    Delta,
    Packed,
    is_plain,
    pack,
    unpack,
)
from gateway.core.aggregates.meter import SUDDEN_COLLAPSE, Meter, Step, advance, increase, pass_over, shift
from gateway.core.aggregates.meter_pace import is_too_fast_for_span, is_within_pace, next_pace

CHANGES_MAX: Final = 32  # that a carried period keeps
_UNCARRIED_CHANGES_MAX: Final = 256  # later changes of another period cannot undo a jump of an earlier one
_BATCH_CHANGES_MAX: Final = 1024  # likewise, until new readings have been joined to their span
_YOUNG_STEPS: Final = 64  # equal steps from 0 are steep 25 times, and uneven ones for longer


# States of readings


def rise_state(values: Sequence[Any], _times: object, _recorded: object) -> Packed:
    """Return the state of consecutive readings of a total that only rises."""
    first, last = values[0], values[-1]
    if all(map(le, values, values[1:])):
        if first == last:
            return first, first, 0, False, None, None, True, (), None, None
        if not has_odd_rise(values):
            index = 1 if values[1] != first else values.count(first)
            bursts = _bursts(values, index)
            return first, last, last - first, False, values[index], None, True, bursts, None, None
        if (state := _young_state(values)) is not None:
            return state
    return _state_of(values, CounterRule.RISING)


def _young_state(values: Sequence[Any]) -> Packed | None:
    """Return the state of ascending readings if only the first ones rise steeply, as they do from 0."""
    if len(values) <= 2 * _YOUNG_STEPS or has_odd_rise(values[_YOUNG_STEPS:]):
        return None
    delta = Delta(values[0], Meter(values[0]), CounterRule.RISING)
    _add_changes(delta, pairwise(values[: _YOUNG_STEPS + 1]), _BATCH_CHANGES_MAX)
    if delta.meter.jumps:
        return None
    _add_changes(delta, _bursts(values, _YOUNG_STEPS), _BATCH_CHANGES_MAX)
    delta.meter = pass_over(delta.meter, values[-1])
    return pack(delta)


def signed_state(values: Sequence[Any], _times: object, _recorded: object) -> Packed:
    """Return the state of consecutive readings of a total that may fall."""
    low, high = min(values), max(values)
    is_near = high - low < WORD and (low * SUDDEN_COLLAPSE > high > 0 or high * SUDDEN_COLLAPSE < low < 0)
    if not is_near or len(values) < 3 or has_marker(map(abs, values)):
        return _state_of(values, CounterRule.SIGNED)
    first, last = values[0], values[-1]
    second = next((value for value in values if value != first), first)
    stride = abs(last - next((value for value in reversed(values) if value != last), last))
    changes = () if second == first else ((first, second),)
    return pack(Delta(first, Meter(last, stride=stride), CounterRule.SIGNED, changes))


def sum_state(values: Sequence[Any], _times: object, _recorded: object) -> Packed:
    """Return the state of consecutive values of a sum of meters."""
    return pack(Delta(values[0], Meter(values[-1]), CounterRule.SUM))


def _bursts(values: Sequence[Any], start: int) -> tuple[Change, ...]:
    """Return the changes of ascending readings that `_is_burst` accepts, after the first one at `start`."""
    first, last = values[0], values[-1]
    bursts: tuple[Change, ...] = ()
    for index in range(start, len(values) - 1):
        low = values[index]
        least = low + BURST_FACTOR * (low - first)
        if least >= last:
            break
        if values[index + 1] > least:
            bursts += ((low, values[index + 1]),)
    return bursts


def _is_burst(first: Any, before: Any, after: Any) -> bool:
    """Return whether a change dwarfs all since `first`, so that it may be the return from a dropout."""
    return bool(abs(after - before) > BURST_FACTOR * abs(before - first))


def _state_of(values: Sequence[Any], rule: CounterRule) -> Packed:
    delta = Delta(values[0], Meter(values[0]), rule)
    _add_changes(delta, pairwise(values), _BATCH_CHANGES_MAX)
    return pack(delta)


def _add_changes(delta: Delta, changes: Iterable[Change], limit: int | None = None) -> Step:
    """Apply the meter rule to changes, between which the counter moved plainly. Return the last step."""
    meter, step, may_fall = delta.meter, Step.PLAIN, delta.rule == CounterRule.SIGNED
    limit = limit or (CHANGES_MAX if delta.is_carried else _UNCARRIED_CHANGES_MAX)
    for before, after in changes:
        if before == after:
            continue
        earlier = pass_over(meter, before)
        meter, step = advance(earlier, after, may_fall=may_fall)
        if step not in {Step.PLAIN, Step.START, Step.WRAP}:
            delta.estimated += increase(earlier, meter)
        if delta.is_cut:
            continue
        # A burst since the start, or since the last jump, may be the return to a level of an earlier period.
        ends = (new for old, new in reversed(delta.changes) if new < old or is_odd_rise(old, new))
        has_jumped = not may_fall and (earlier.jumps or any(new < old for old, new in delta.changes))
        starts = (delta.first, next(ends, delta.first)) if has_jumped else (delta.first,)
        is_odd = step is not Step.PLAIN or (earlier.jumps if may_fall else is_steep(before, after))
        if is_odd or any(_is_burst(start, before, after) for start in starts):
            delta.changes = (*delta.changes, (before, after))
            delta.is_cut = len(delta.changes) >= limit
    delta.meter = meter
    return step


# Joining


def join_rise(older: Any, newer: Any) -> Packed:
    """Return the state of two periods that follow each other."""
    first, left, rise, doubt, second, previous, has_value, bursts, peak, pace = older
    right, last, later_rise, later_doubt, later_second, later_previous, has_later, steps, later_peak, _ = (
        newer
    )
    if not (previous is peak is later_previous is later_peak is None and (has_value or not doubt)):
        return pack(_join(unpack(older), unpack(newer)))
    if left != right:
        if right < left or is_odd_rise(left, right):
            return pack(_join(unpack(older), unpack(newer)))
        rise += right - left
    if last != left:
        for low, after in ((left, right), (right, later_second), *steps):
            if after is not None and (
                abs(after - low) > BURST_FACTOR * abs(low - first)
                or (after > low * (1 + STEEP) > 0 and len(bursts) < CHANGES_MAX)
            ):
                if second is None and low == first:
                    second = after
                else:
                    bursts = (*bursts, (low, after))
    doubt, has_value = later_doubt or doubt, has_value or has_later
    return first, last, rise + later_rise, doubt, second, None, has_value, bursts, None, pace


def _join(older: Delta, newer: Delta) -> Delta:
    if newer.is_detached and not newer.has_value:  # it only remembers a dropout
        if not (older.meter.levels or older.is_ended):
            remembered = pass_over(newer.meter, older.meter.last)
            older.meter = shift(remembered, older.meter.offset, older.meter.jumps)
        return older
    if older.is_ended or newer.is_detached:
        return _join_without_step(older, newer) if newer.has_value else older
    older.rule = newer.rule
    if older.is_detached and not older.has_value:
        _add_step(older, newer.first)
        older = replace(_carried(older), is_anchored=newer.is_anchored)
    if _was_idle(older, newer):
        older.is_doubtful, older.is_anchored, older.gap_spans = False, True, 0
    is_stale, before = older.is_doubtful and not older.has_value, older.rise - older.estimated
    if _add_step(older, newer.first) is Step.RESET and not (older.has_value or newer.first):
        # A reset at the very start of the span loses nothing.
        older = replace(_carried(older), is_doubtful=older.is_doubtful, is_anchored=older.is_anchored)
    if is_stale:
        older.gap += older.rise - older.estimated - before + newer.gap
    elif not before:  # the readings of this period may have been buffered, and be part of that gap
        older.gap += newer.gap
    _add_period(older, newer)
    older.added += newer.added
    older.has_value |= newer.has_value
    older.is_doubtful |= newer.is_doubtful
    older.is_ended = newer.is_ended
    return older


def _was_idle(older: Delta, newer: Delta) -> bool:
    """Return whether an outage from an earlier span ends with the reading with which it began."""
    is_out = older.is_doubtful and not older.has_value
    is_out = is_out and not any(level.after < level.before for level in older.meter.levels)
    is_read = newer.has_value and not newer.gap  # with a gap, its `first` was carried through that outage
    return is_out and is_read and newer.first == older.meter.last == older.first


def _add_step(delta: Delta, reading: Any) -> Step:
    if delta.rule == CounterRule.SUM:
        delta.meter = Meter(reading, delta.meter.offset, delta.meter.jumps)
        return Step.PLAIN
    return _add_changes(delta, ((delta.meter.last, reading),))


def _add_period(delta: Delta, newer: Delta) -> None:
    """Add a period whose first reading is the last one of `delta`."""
    start, estimated = delta.meter, delta.estimated
    _add_changes(delta, newer.changes)
    delta.is_cut |= newer.is_cut
    if not start.levels or (newer.is_cut and newer.is_carried):
        delta.meter = shift(newer.meter, start.offset, start.jumps)
        delta.estimated = estimated + newer.estimated
    elif newer.is_cut:
        alone = Delta(newer.first, Meter(newer.first), newer.rule)
        _add_changes(alone, newer.changes)
        offset, jumps = delta.meter.offset - alone.meter.offset, delta.meter.jumps - alone.meter.jumps
        delta.meter = shift(newer.meter, offset, jumps)
        delta.estimated += newer.estimated - alone.estimated
    else:
        delta.meter = pass_over(delta.meter, newer.meter.last)
    if delta.rule == CounterRule.SIGNED:
        delta.meter = delta.meter._replace(stride=newer.meter.stride or start.stride)


def _join_without_step(older: Delta, newer: Delta) -> Delta:
    """Join the states of two inputs. No later reading is compared with one of `older`."""
    return replace(
        older,
        meter=shift(newer.meter, older.meter.total - newer.first, older.meter.jumps),
        rule=newer.rule,
        is_cut=True,
        added=older.added + newer.added,
        has_value=True,
        is_doubtful=True,
        is_detached=older.is_detached and older.has_value,
        is_ended=newer.is_ended,
        estimated=older.estimated + newer.estimated,
    )


# The boundaries of spans and inputs


def carry_rise(state: Any, is_stale: bool) -> Packed:  # noqa: FBT001 - see `Function.carry`
    """Return the state with which the next span starts: the level of the counter, and no rise."""
    if is_plain(state):
        pace = next_pace(state[PACE] or 0, state[RISE]) or None
        return state[LAST], state[LAST], 0, is_stale or None, None, None, False, (), None, pace
    old = unpack(state)
    if old.is_detached and not old.has_value:
        return tuple(state)
    return pack(replace(_carried(old), is_doubtful=is_stale, is_anchored=not is_stale))


def carry_outage(state: Any, skipped: int) -> Packed:
    """Like `carry_rise` during an outage, and count its spans. `skipped` lie before the next one."""
    old, new = unpack(state), unpack(carry_rise(state, is_stale=True))
    if old.has_value or old.gap_spans or not old.is_doubtful:
        new.gap_spans = (0 if old.has_value else old.gap_spans) + 1 + skipped
    return pack(new)


def _carried(old: Delta) -> Delta:
    meter = shift(old.meter, -old.meter.offset, -old.meter.jumps)
    doubtful = _undone_drops(old) if old.meter.jumps > 0 else ()  # it may have counted its way back
    is_exact = not (old.is_estimate or _may_have_restarted(old))
    pace = next_pace(old.pace, max([abs(old.rise - old.estimated), *doubtful]), is_exact=is_exact)
    return Delta(meter.last, meter, old.rule, has_value=False, is_ended=old.is_ended, pace=pace)


def outdated_rise(state: Any) -> Packed:
    """Return a carried state whose step to the next reading is not counted, but which remembers a dropout."""
    return pack(replace(_carried(unpack(state)), is_detached=True))


def ended_rise(state: Any) -> Packed:
    """Return a state that keeps its rise, and takes the next reading as that of another input."""
    return pack(replace(unpack(state), is_ended=True))


def detached_rise(state: Any) -> Packed:
    """Return a state whose first reading is of another input than those before it."""
    return pack(replace(unpack(state), is_detached=True, is_doubtful=True)) if state[HAS_VALUE] else state


def is_anchored(state: Any) -> bool:
    """Return whether a state starts from the reading that was current when its span began."""
    return state[DOUBT] is None or (not is_plain(state) and unpack(state).is_anchored)


def without_anchor(state: Any) -> Packed:
    """Return a state that a restart cannot continue as exact."""
    return pack(replace(unpack(state), is_anchored=False)) if is_anchored(state) else state


def without_repetition(older: Any, stored: Any) -> Packed:
    """Return a backfill without the readings that `older` has counted, as after a start with a slow clock."""
    new = unpack(stored)
    old = unpack(older)
    if old.is_detached or old.is_ended or new.rule or new.is_estimate or not new.has_value:
        return tuple(stored)
    if new.first < old.meter.last <= new.meter.last:
        return pack(Delta(old.meter.last, new.meter))
    return tuple(stored)


def scaled_rise(state: Any, factor: float) -> Packed:
    """Return the state in another unit."""
    old = unpack(state)
    first, last = old.first * factor, old.meter.last * factor
    added = old.rise * factor - (last - first)
    return pack(Delta(first, Meter(last), added=added, has_value=old.has_value, is_doubtful=old.is_estimate))


def correction_for(state: Any, value: Any, amount: Any | None) -> Any | None:
    """Return what to add to a sum before its next `value`, or None if the step to that is not counted.

    `amount` is the correction of its meters. If it is None, the whole step is to be left out.
    """
    old = unpack(state)
    if old.is_ended or (old.is_detached and not old.has_value):
        return None
    return old.meter.last - value if amount is None else amount


def corrected_rise(state: Any, amount: Any, jumps: int, *, is_in_gap: bool) -> Packed:
    """Return the state of a sum with a correction of its meters. `is_in_gap`: see `is_in_outage`."""
    delta = unpack(state)
    delta.meter, delta.rule = shift(delta.meter, amount, jumps), CounterRule.SUM
    delta.gap += amount if is_in_gap else 0
    return pack(delta)


def as_outage(state: Any, spans: int = 0) -> Packed:
    """Return a state whose whole rise may belong to earlier spans. It now stands for `spans` more of them."""
    delta = unpack(state)
    delta.gap, delta.is_doubtful = delta.rise - delta.estimated, True
    delta.gap_spans += spans if delta.gap_spans else 0
    return pack(delta)


def is_in_outage(state: Any) -> bool:
    """Return whether the next step of a state ends an outage that began before its span."""
    return bool(state[DOUBT] and not state[HAS_VALUE])


def aligned_rise(partner: Any, own: Any, *, is_fresh: bool) -> Packed | None:
    """Return a partner's state up to this gateway's last reading, so that the spans of both add up.

    Either reading may be the later one, so return None if a jump between them cannot be placed yet.
    """
    theirs, mine = unpack(partner), unpack(own)
    reading = Delta(mine.meter.last, Meter(mine.meter.last), mine.rule)
    low, high = sorted((mine.meter.last, theirs.meter.last))
    if low == high:
        return pack(_join(theirs, reading))
    may_fall = mine.rule == CounterRule.SIGNED
    up, down = (advance(Meter(a), b, may_fall=may_fall)[1] for a, b in ((low, high), (high, low)))
    if up in {Step.PLAIN, Step.START} and down in {Step.PLAIN, Step.CORRECTION}:
        offset, jumps = theirs.meter.offset - mine.meter.offset, theirs.meter.jumps - mine.meter.jumps
        meter = shift(mine.meter, offset, jumps)._replace(offset=theirs.meter.offset)
        moved = replace(mine, first=theirs.first, meter=meter, added=theirs.added, changes=(), gap=theirs.gap)
        moved.is_doubtful, moved.is_anchored = theirs.is_doubtful, theirs.is_anchored
        moved.estimated, moved.gap_spans, moved.pace = theirs.estimated, theirs.gap_spans, theirs.pace
        if mine.rule or moved.rise >= min(theirs.rise, 0):
            return pack(moved)
    return None if is_fresh or mine.meter.last < theirs.meter.last else pack(_join(theirs, reading))


# Results


def rise_result(state: Any, _argument: float) -> float | None:
    """Return the rise; None if the span had no value."""
    return float(state[RISE]) if state[HAS_VALUE] else None


def is_rise_doubtful(state: Any) -> bool:
    """Return whether the rise is an estimate, as after a step that is too fast."""
    if state[DOUBT] or not is_steep(state[0], state[LAST]):
        return bool(state[DOUBT])
    delta = unpack(state)
    return delta.rule == CounterRule.RISING and any(
        is_too_fast_for_span(*change, state[0], state[LAST], delta.rise) for change in delta.changes
    )


def could_count(state: Any, amount: Any, steps: int = 1) -> bool:
    """Return whether the meter may count an amount within a span. `steps` is as for `proven_rise`."""
    return is_within_pace(abs(amount), _pace(unpack(state), steps))


def may_have_restarted(state: Any, steps: int = 1) -> bool:
    """Return whether the way back from a drop may be the count of another day or batch, not a return."""
    return not is_plain(state) and _may_have_restarted(unpack(state), steps)


def _may_have_restarted(delta: Delta, steps: int = 1) -> bool:
    return any(is_within_pace(drop, _pace(delta, steps)) for drop in _undone_drops(delta))


def _pace(delta: Delta, steps: int) -> Any:
    return max(abs(delta.rise), delta.pace * steps)


def _undone_drops(delta: Delta) -> list[Any]:
    """Return the depths of the drops to under half of the last reading, if the meter is back from all."""
    if delta.rule != CounterRule.RISING or delta.meter.offset:
        return []
    last = delta.meter.last
    return [min(before, last) - after for before, after in delta.changes if after < min(before, last / 2)]


def proven_rise(state: Any, steps: int = 1) -> float:
    """Return the rise that the readings prove for one span. `steps` is the length of a sliding window.

    What was counted during an outage belongs to all spans that it touched, and one of them had at least
    the average.
    """
    delta = unpack(state)
    counted = delta.rise - (delta.estimated if delta.meter.jumps else 0)
    if delta.rule == CounterRule.RISING and 0 <= delta.rise < counted:  # a correction has undone a rise
        counted = delta.rise
    average = counted / (1 + -(-delta.gap_spans // steps)) if delta.gap_spans else 0
    return float(max(counted - delta.gap, average, key=abs))


def has_open_drop(state: Any) -> bool:
    """Return whether a return could still undo a drop within the period, and make the rise exact.

    After a gap it must not, because a counter that has restarted may have counted its way back unseen.
    """
    if state is None or is_plain(state):
        return False
    delta = unpack(state)
    if delta.rule == CounterRule.SUM:  # the levels are those of its meters
        return delta.meter.jumps > 0
    return delta.rule == CounterRule.RISING and any(
        level.after < level.before and level.jumps >= 0 for level in delta.meter.levels
    )


def may_have_dropped(state: Any) -> bool:
    """Return whether the readings of a total that only rises may contain a drop, even an undone one."""
    if state is None or is_plain(state):
        return False
    delta = unpack(state)
    return delta.rule == CounterRule.RISING and (delta.is_cut or any(starmap(is_drop, delta.changes)))


def starts_below(state: Any, earlier: Any) -> bool:
    """Return whether the first reading of a state is below the last one of an earlier state."""
    return bool(state[0] < earlier[LAST])
