"""The meter rule's limit of speed: judges large steps by the pace that a meter's other readings show.

If the readings are 40 times too high for some days, they also rise 40 times too fast. So the readings are
divided into stretches at each jump, and a stretch that is far faster than another does not set its pace.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from gateway.core.aggregates.counter_steps import FEW_COUNTS, STEEP, in_counts
from gateway.core.clock import NS_PER_S

_HOUR_NS: Final = 3600 * NS_PER_S
_PACE_FACTOR: Final = 5  # a meter may keep up this multiple of its average pace...
_BURST_HOURS: Final = 96  # ...and count the average of this many hours at once
_LIFE_HOURS: Final = 87_600  # a meter has needed at most about ten years for its reading
_TYPICAL_NS: Final = 24 * _HOUR_NS  # a shorter stretch may be slow only because it is night
_RESTART_FACTOR: Final = 4  # after a restart, a meter may count this many times as fast as before
_PACE_KEPT: Final = 0.9  # an exact period that counts less than the pace leaves this part of it


class Climb(NamedTuple):
    """A meter's increase since its last restart, or else since its first reading.

    Its pace tells whether a rise after a drop is counting, as in the next day or batch, or a dropout's end.
    """

    since_ns: int
    start: Any  # the corrected total at that time
    is_complete: bool = False  # earlier readings do not belong to it
    largest: Any = 0  # of the steps that no pace has explained; it may be the step to another meter

    def explains(self, total: Any, drop_ns: int, rise: Any, at_ns: int) -> bool:
        """Return whether a meter that had `total` when it dropped has had the time to count `rise` since."""
        counted, duration_ns = total - self.start - self.largest, drop_ns - self.since_ns
        return bool(0 < rise * duration_ns <= _RESTART_FACTOR * counted * (at_ns - drop_ns) and counted > 0)

    def reaches(self, total: Any, drop: Any) -> bool:
        """Return whether the meter has counted most of what it then dropped, as a restarting counter has."""
        return bool(2 * (total - self.start) >= drop)

    def rules_out(self, total: Any, drop_ns: int, rise: Any, at_ns: int) -> bool:
        """Like `explains`, but return whether that rise would be too fast."""
        counted, duration_ns = max(total - self.start, 0), drop_ns - self.since_ns
        return _is_too_fast(rise, at_ns - drop_ns, level=rise, rest=counted, rest_ns=duration_ns)

    def lacks_from_ns(self, drop_ns: int, at_ns: int) -> int | None:
        """Return the time from which earlier readings could change these judgements, if there is one."""
        from_ns = drop_ns - _BURST_HOURS * _HOUR_NS - _PACE_FACTOR * (at_ns - drop_ns)
        return None if self.is_complete or self.since_ns <= from_ns else from_ns


class LargeStep(NamedTuple):
    """A jump, or a counted step that is steep or follows an outage or a new link address."""

    level: Any  # the reading before it
    amount: Any  # what it has counted
    since_ns: int  # the time of that reading
    at_ns: int
    counted: Any  # by the meter since its first reading, including this step
    is_moved: bool = False
    is_reset: bool = False
    is_rescaled: bool = False  # a leap or a changed input, after which the readings may have any scale


class _Stretch(NamedTuple):
    """The readings up to and including a jump."""

    steps: list[LargeStep]  # the plausible ones
    counted: Any  # without any large step
    duration_ns: int  # likewise
    follows_reset: bool

    @property
    def pace(self) -> float:
        return float(self.counted / max(self.duration_ns, 1))


def too_fast(steps: Sequence[LargeStep], counted: Any, first_ns: int, last_ns: int) -> set[LargeStep]:
    """Return the implausible steps of a meter that has `counted` between two times, including the steps."""
    implausible = _too_fast_among(steps, counted, last_ns - first_ns)
    while stretches := _without_fast(list(_stretches(steps, implausible, counted, first_ns, last_ns))):
        rest = [step for stretch in stretches for step in stretch.steps]
        amount = sum(stretch.counted for stretch in stretches) + sum(abs(step.amount) for step in rest)
        duration_ns = sum(stretch.duration_ns for stretch in stretches)
        duration_ns += sum(step.at_ns - step.since_ns for step in rest)
        if not (found := _too_fast_among(rest, amount, duration_ns)):
            break
        implausible |= found
    return implausible


def next_pace(pace: Any, counted: Any, *, is_exact: bool = True) -> Any:
    """Return about the most that a meter has lately counted in a period, after one with `counted`.

    Windows and served counters keep no times, so their spans and freezes measure the pace.
    """
    return max(abs(counted), pace * _PACE_KEPT if counted and is_exact else pace)


def is_within_pace(rise: Any, pace: Any) -> bool:
    """Return whether a meter may have counted `rise` in one period, as `Climb.explains` does with times."""
    return bool(0 < rise <= _RESTART_FACTOR * pace)


def is_too_fast_for_span(before: Any, after: Any, first: Any, last: Any, rise: Any) -> bool:
    """Return whether a step dwarfs the rest of a span, which has counted `rise` from `first` to `last`.

    A window's state has no times, so the rest counts as an hour. A young counter has shown no pace yet.
    """
    rest = rise - (after - before)
    return bool(rest > 0) and dwarfs(before, after, rest, first, last)


def dwarfs(before: Any, after: Any, rest: Any, *others: Any) -> bool:
    """Return whether a step is too fast for a meter that counts `rest` in a span. `others` are readings."""
    step = after - before
    if not 0 <= rest < STEEP * before < step:
        return False
    rest = max(rest, FEW_COUNTS / in_counts(1, before, after, *others))
    return _is_too_fast(step, 0, level=before, rest=rest, rest_ns=_HOUR_NS)


def _is_too_fast(rise: Any, duration_ns: int, *, level: Any, rest: Any, rest_ns: int) -> bool:
    """Return whether a meter at `level`, which has otherwise counted `rest`, cannot have counted `rise`.

    A meter that counts 6 kWh a day may count 24 kWh at once, and 234 kWh during an outage of a week.
    """
    if not rest and (not level or in_counts(rise, level, level + rise) <= FEW_COUNTS):
        return False
    per_hour = max(rest / max(rest_ns / _HOUR_NS, 1), abs(level) / _LIFE_HOURS)
    return bool(rise > per_hour * (_BURST_HOURS + _PACE_FACTOR * max(duration_ns / _HOUR_NS, 0)))


def _too_fast_among(steps: Iterable[LargeStep], counted: Any, duration_ns: int) -> set[LargeStep]:
    """Judge the largest step first. If it is implausible, it says nothing about the pace for the others."""
    implausible = set()
    for step in sorted(steps, key=lambda step: -abs(step.amount)):
        size, rest_ns = abs(step.amount), duration_ns - (step.at_ns - step.since_ns)
        rest = counted - size if counted > size * (1 + 1e-9) else 0
        if _is_too_fast(size, step.at_ns - step.since_ns, level=step.level, rest=rest, rest_ns=rest_ns):
            implausible.add(step)
            counted, duration_ns = rest, rest_ns
    return implausible


def _stretches(
    steps: Iterable[LargeStep], implausible: set[LargeStep], counted: Any, first_ns: int, last_ns: int
) -> Iterator[_Stretch]:
    plausible: list[LargeStep] = []
    start, start_ns, follows_reset = 0, first_ns, False  # the starts advance by each large step
    for step in steps:
        start, start_ns = start + abs(step.amount), start_ns + step.at_ns - step.since_ns
        if step not in implausible:
            plausible.append(step)
        if step.is_reset or step.is_rescaled or step in implausible:
            yield _Stretch(plausible, step.counted - start, step.at_ns - start_ns, follows_reset)
            plausible, start, start_ns, follows_reset = [], step.counted, step.at_ns, step.is_reset
    yield _Stretch(plausible, counted - start, last_ns - start_ns, follows_reset)


def _without_fast(stretches: Sequence[_Stretch]) -> list[_Stretch]:
    """Return the stretches whose readings do not seem too high, or none if that is true of all."""
    paces = [item.pace for item in stretches if item.duration_ns >= _TYPICAL_NS and item.counted > 0]
    if not paces:
        return []
    limit = _PACE_FACTOR * min(paces)
    kept = [item for item in stretches if item.follows_reset or item.pace <= limit]
    return kept if len(kept) < len(stretches) else []
