"""Evaluates the alarms of one layout by comparing each value with the range in which no alarm changes state.

While all values stay within their ranges, a scan costs one comparison per value and nothing per alarm.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from itertools import compress
from operator import ne
from typing import Any, Final, NamedTuple, TypeAlias

from msgspec.structs import replace

from gateway.core.batch import Batch, BatchCause
from gateway.core.clock import NS_PER_S
from gateway.core.point import Value
from gateway.core.quality import BAD, INVALID, PARTIAL, Quality
from gateway.features.alarms.evaluation.alarm import (
    Alarm,
    ChangeWindow,
    ClockReading,
    Limit,
    Rate,
    Reading,
    State,
)
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.pipeline.flow.reporting.batch_rows import picker

Range: TypeAlias = tuple[Any, Any]
_EMPTY_NUMBER_RANGE: Final[Range] = (math.inf, -math.inf)  # an empty range of numbers
_EMPTY_STRING_RANGE: Final[Range] = ("\U0010ffff", "")  # an empty range of strings
_BURST_NS: Final = 5 * NS_PER_S  # older events that arrive within this time of each other form a sequence


class _LateOnset(NamedTuple):
    """An alarm condition that holds during a sequence of older events."""

    reading: Reading  # the first event that met the condition
    seen_ns: int  # monotonic arrival time of the latest event
    is_raised: bool


class LayoutAlarms:
    """Evaluates the limit, state and rate alarms of a layout. `alarms[i]` belong to column `columns[i]`."""

    def __init__(
        self,
        register: AlarmRegister,
        columns: Sequence[int],
        alarms: Sequence[Sequence[Alarm]],
        proven: Callable[[str, Value], Value] = lambda _source, _value: None,
    ) -> None:
        """`proven` is `Hub.proven_value`."""
        self._proven: Final = proven
        self._register: Final = register
        self._alarms: Final = tuple(map(tuple, alarms))
        self._columns: Final = tuple(columns)
        self._slot_by_column: Final = {column: slot for slot, column in enumerate(columns)}
        self._pick: Final = picker(self._columns)
        self._changes: Final = {
            slot: [
                (alarm, ChangeWindow(alarm.spec.check.over_ns))
                for alarm in point_alarms
                if isinstance(alarm.spec.check, Rate)
            ]
            for slot, point_alarms in enumerate(self._alarms)
            if any(isinstance(alarm.spec.check, Rate) for alarm in point_alarms)
        }
        self._lows: Final[list[Any]] = [_EMPTY_NUMBER_RANGE[0]] * len(columns)
        self._highs: Final[list[Any]] = [_EMPTY_NUMBER_RANGE[1]] * len(columns)
        # The last full scan, unless a partial batch followed: all its values, and those with alarms.
        self._last_scan: tuple[Any, ...] | None = None
        self._values: tuple[Any, ...] | None = None
        self._quality: Quality | tuple[Quality, ...] = 0
        self._late: Final[dict[Alarm, _LateOnset]] = {}
        self.has_evaluated = False  # true once a value has been evaluated

    def is_registered(self) -> bool:
        """Return whether the register still has all these alarms, and not others of the same names."""
        return all(
            self._register.find(alarm.spec.name) is alarm for alarms in self._alarms for alarm in alarms
        )

    def process(self, batch: Batch, clock: Callable[[], ClockReading]) -> bool:
        """Process a batch of this layout. Return whether any alarm was evaluated."""
        if batch.columns is not None:
            return self._process_partial(batch, batch.columns, clock)
        if batch.values is self._last_scan and batch.quality == self._quality and not self._changes:
            return False
        pick, before = self._pick, self._values
        values = pick(batch.values)
        quality = pick(batch.quality) if isinstance(batch.quality, tuple) else batch.quality
        if before is None:
            rows = list(range(len(values)))
        else:
            rows = [] if values == before else self._outside(values, before)
            if quality != self._quality:  # a bad value may have become good again
                rows = sorted({*rows, *_differing(quality, self._quality, len(values))})
        self._last_scan, self._values, self._quality = batch.values, values, quality
        if self._changes:
            rows = sorted({*rows, *self._changes})
        if not rows:
            return False
        now = clock()
        for row in rows:
            self._evaluate(row, reading_at(batch, self._columns[row]), now)
        return True

    def _process_partial(
        self, batch: Batch, columns: Sequence[int], clock: Callable[[], ClockReading]
    ) -> bool:
        """Process a batch that contains only some columns, in the batch's order."""
        rows = [
            (row, slot)
            for row, column in enumerate(columns)
            if (slot := self._slot_by_column.get(column)) is not None
        ]
        if not rows:
            return False
        self._last_scan = self._values = None
        now = clock()
        evaluate = self._evaluate_late if batch.cause is BatchCause.HISTORY else self._evaluate
        for row, slot in rows:
            evaluate(slot, reading_at(batch, row), now)
        return True

    def _evaluate_late(self, slot: int, reading: Reading, now: ClockReading) -> None:
        """Evaluate an event that is older than the current value.

        It can raise an alarm, but never clears one.

        The current value follows in the next batch. `on_delay` is measured with the times of the events.
        """
        value = None if reading.quality & BAD else reading.value
        for alarm in self._alarms[slot]:
            check, onset = alarm.spec.check, self._late.pop(alarm, None)
            if onset is not None and now.monotonic_ns - onset.seen_ns > _BURST_NS:
                onset = None
            if isinstance(check, Limit) and isinstance(value, int | float):
                holds = check.holds(value, is_active=onset is not None)
            else:
                holds = isinstance(check, State) and value is not None and check.holds(value)
            if onset is None and not holds:
                continue
            first, is_raised = (reading, False) if onset is None else (onset.reading, onset.is_raised)
            held_ns = (reading.source_time_ns or 0) - (first.source_time_ns or 0)
            if not is_raised and held_ns >= alarm.spec.on_delay_ns:
                self._register.raise_late(alarm, first, now)
                is_raised = True
            if holds:
                self._late[alarm] = _LateOnset(first, now.monotonic_ns, is_raised)

    def each_second(self, now: ClockReading) -> None:
        """Re-evaluate active rate alarms, so that they clear even if a value is reported only on change."""
        for slot, changes in self._changes.items():
            if any(alarm.state.is_active for alarm, _ in changes):
                self._evaluate(slot, replace(changes[0][0].reading, is_undecided=False), now)

    def _outside(self, values: Sequence[Any], before: Sequence[Any]) -> list[int]:
        """Return the indexes of the values that have changed and are outside their stable range."""
        lows, highs = self._lows, self._highs
        differing = compress(range(len(values)), map(ne, values, before))
        try:
            return [
                slot
                for slot in differing
                if (value := values[slot]) is not None and not lows[slot] <= value <= highs[slot]
            ]
        except TypeError:  # a value changed from number to string, or the reverse
            return list(range(len(values)))

    def _evaluate(self, slot: int, reading: Reading, now: ClockReading) -> None:
        """Evaluate every alarm of a point, and compute the range of values in which none of them changes."""
        self.has_evaluated = True
        value = reading.value
        if reading.quality & BAD or value is None or value != value:
            if not reading.quality & BAD:  # a missing value or NaN is bad, whatever its reported quality
                reading = Reading(quality=BAD | INVALID, source_time_ns=reading.source_time_ns)
            for alarm in self._alarms[slot]:
                self._register.mark_bad_value(alarm, reading, now)
            for _, change in self._changes.get(slot, ()):
                change.reset()
            return
        low, high = -math.inf, math.inf
        stable: Range | None = None
        is_pending = False
        for alarm in self._alarms[slot]:
            check = alarm.spec.check
            if isinstance(check, Limit) and isinstance(value, int | float):
                holds = check.holds(value, is_active=alarm.state.is_active)
                self._decide(alarm, reading, now, holds=holds)
                is_active = alarm.state.is_active
                alarm_range = check.stable_range(is_active=is_active, holds=is_active)
                low, high = max(low, alarm_range[0]), min(high, alarm_range[1])
            elif isinstance(check, State):
                self._decide(alarm, reading, now, holds=check.holds(value))
                stable = (value, value)
            is_pending = is_pending or alarm.delay_started_ns is not None or alarm.reading.is_undecided
        for alarm, change in self._changes.get(slot, ()):
            check = alarm.spec.check
            if isinstance(check, Rate) and isinstance(value, int | float):
                proven = self._proven(alarm.spec.source, value) if reading.quality & PARTIAL else None
                if proven in (-math.inf, math.inf):  # a bound says nothing about a change
                    change.reset()
                    self._register.mark_bad_value(alarm, replace(reading, is_undecided=True), now)
                    continue
                least, most = change.add(
                    value, proven if isinstance(proven, int | float) else value, now.monotonic_ns
                )
                if proven is not None and least <= check.limit:
                    self._register.mark_bad_value(alarm, replace(reading, is_undecided=True), now)
                else:  # the distance from an earlier estimate neither raises nor ends the alarm
                    moved = most if alarm.state.is_active else least
                    self._register.evaluate(alarm, reading, now, holds=moved > check.limit)
        if is_pending:  # evaluate every value until the delay has expired and the condition is decided
            stable = _EMPTY_STRING_RANGE if isinstance(value, str) else _EMPTY_NUMBER_RANGE
        self._lows[slot], self._highs[slot] = stable or (low, high)

    def _decide(self, alarm: Alarm, reading: Reading, now: ClockReading, *, holds: bool) -> None:
        """Evaluate a limit or state. An estimate raises an alarm only with proof, and never ends one."""
        check = alarm.spec.check
        proven = self._proven(alarm.spec.source, reading.value) if reading.quality & PARTIAL else None
        if isinstance(proven, int | float | str):
            if isinstance(check, Limit):
                is_proven = not isinstance(proven, str) and check.holds(
                    proven, is_active=alarm.state.is_active
                )
            else:
                is_proven = isinstance(check, State) and check.holds(proven)
            if not (holds and is_proven):
                self._register.mark_bad_value(alarm, replace(reading, is_undecided=True), now)
                return
        self._register.evaluate(alarm, reading, now, holds=holds)


def _differing(
    new: Quality | tuple[Quality, ...], old: Quality | tuple[Quality, ...], count: int
) -> list[int]:
    current = new if isinstance(new, tuple) else (new,) * count
    other = old if isinstance(old, tuple) else (old,) * count
    return [slot for slot, (now, before) in enumerate(zip(current, other, strict=True)) if now != before]


def reading_at(batch: Batch, row: int) -> Reading:
    """Return one row of a batch as a `Reading`."""
    quality, time = batch.quality, batch.source_time_ns
    value = batch.values[row]
    return Reading(
        value=value if isinstance(value, bool | int | float | str) else None,
        quality=quality[row] if isinstance(quality, tuple) else quality,
        source_time_ns=time[row] if isinstance(time, tuple) else time,
    )
