"""A single alarm: its definition, from the configuration or a device, and its current state."""

from __future__ import annotations

import math
from collections import deque
from typing import Final, TypeAlias

import msgspec

from gateway.core.aggregates.time_spans import GapEffect
from gateway.core.alarms import AlarmPriority, AlarmState, AlarmValue
from gateway.core.quality import BAD, GOOD, NOT_YET_READ, PARTIAL, REPLACED, Quality
from gateway.pipeline.translate.stored_units import convert_stored, is_unit_changed


class ClockReading(msgspec.Struct, frozen=True, gc=False):
    """The current time on both clocks.

    Delays use the monotonic clock, and displayed times use the wall clock.
    """

    wall_ns: int
    monotonic_ns: int


class Reading(msgspec.Struct, frozen=True, gc=False):
    """The most recently read value of an alarm's source."""

    value: AlarmValue = None
    quality: Quality = GOOD
    source_time_ns: int | None = None
    is_undecided: bool = False  # see `AlarmSpec.is_undecided`


class Limit(msgspec.Struct, frozen=True, kw_only=True):
    """A limit condition with hysteresis: it becomes active beyond `at` and clears at `clears_at`."""

    at: float
    clears_at: float
    is_above: bool

    def holds(self, value: float, *, is_active: bool) -> bool:
        """Return whether the value is beyond the threshold that applies in the current state."""
        bound = self.clears_at if is_active else self.at
        return value > bound if self.is_above else value < bound

    def stable_range(self, *, is_active: bool, holds: bool) -> tuple[float, float]:
        """Return the range of values, as (lowest, highest), within which the result of `holds` does not
        change.
        """
        bound = self.clears_at if is_active else self.at
        if self.is_above:
            return (math.nextafter(bound, math.inf), math.inf) if holds else (-math.inf, bound)
        return (-math.inf, math.nextafter(bound, -math.inf)) if holds else (bound, math.inf)


class State(msgspec.Struct, frozen=True, kw_only=True):
    """A state condition: active while the value is one of `values`, or any of `bits` is set."""

    values: tuple[AlarmValue, ...] = ()
    bits: int = 0

    def holds(self, value: AlarmValue) -> bool:
        """Return whether the value meets the condition."""
        return value in self.values or (self.bits != 0 and isinstance(value, int) and value & self.bits != 0)


class Rate(msgspec.Struct, frozen=True, kw_only=True):
    """A rate-of-change condition: active while the value has changed by more than `limit` in the last
    `over_ns`.
    """

    limit: float
    over_ns: int


class NoData(msgspec.Struct, frozen=True, kw_only=True):
    """A no-data condition: active once no value has arrived for `after_ns`."""

    after_ns: int


Check: TypeAlias = Limit | State | Rate | NoData


class AlarmSpec(msgspec.Struct, frozen=True, kw_only=True):
    """An alarm's condition and description. `check` is None for an alarm that a device reports itself."""

    source: str
    condition: str
    check: Check | None = None
    priority: AlarmPriority = AlarmPriority.MEDIUM
    text: str = ""
    unit: str = ""
    group: str = ""
    latch: bool = False
    on_delay_ns: int = 0
    off_delay_ns: int = 0
    gap: GapEffect = GapEffect.NONE  # on the value of the source
    is_quality_aware: bool = False  # the source is in `VirtualPlan.quality_aware`

    def is_undecided(self, reading: Reading, *, holds: bool) -> bool:
        """Return whether a gap alone may have caused `holds`, the outcome of the check."""
        if self.is_quality_aware and reading.quality & REPLACED == REPLACED and not holds:
            return True
        if not reading.quality & PARTIAL or self.gap not in {GapEffect.LOWERS, GapEffect.RAISES}:
            return False
        check, value, is_too_low = self.check, reading.value, self.gap is GapEffect.LOWERS
        if isinstance(check, Limit):
            return (holds is check.is_above) is not is_too_low
        if isinstance(value, bool):
            return value is not is_too_low
        if not isinstance(check, State) or not isinstance(value, int | float):
            return False
        return holds or any(
            isinstance(other, int | float) and (other > value) is is_too_low for other in check.values
        )

    @property
    def name(self) -> str:
        """The alarm's name, `source:condition`, as in `AlarmState.name`."""
        return f"{self.source}:{self.condition}"

    @property
    def limit(self) -> float | None:
        """The configured threshold of a limit or rate alarm, otherwise None."""
        if isinstance(self.check, Limit):
            return self.check.at
        return self.check.limit if isinstance(self.check, Rate) else None


class Alarm:
    """The runtime state of one alarm. Only `AlarmRegister` changes its state."""

    __slots__ = (
        "bad_since_ns",
        "delay_started_ns",
        "due_ns",
        "reading",
        "resumed",
        "spec",
        "state",
        "unsilenced_sequence",
    )

    def __init__(self, spec: AlarmSpec, before: AlarmState | None = None) -> None:
        """`before` is the alarm's previous state, if it has one."""
        self.spec = spec
        self.state = self._with_spec(before or AlarmState(source=spec.source, condition=spec.condition))
        self.reading = Reading()
        self.resumed: AlarmState | None = None  # the last message of the previous run, until the next one
        # monotonic time since which the condition has differed from the state
        self.delay_started_ns: int | None = None
        self.bad_since_ns: int | None = None  # monotonic time at which a bad value paused the running delay
        self.due_ns: int | None = None  # when `AlarmRegister.due` next evaluates the alarm
        self.unsilenced_sequence = 0  # the change that last ended its shelving or returned it to service

    def set_spec(self, spec: AlarmSpec) -> None:
        """Replace the alarm's definition and update the descriptive fields of its state."""
        if spec.unit != self.spec.unit:  # a running delay may end before the next value arrives
            value = _in_unit(self.reading.value, self.spec.unit, spec.unit)
            self.reading = msgspec.structs.replace(self.reading, value=value)
        self.spec = spec
        self.state = self._with_spec(self.state)

    def _with_spec(self, state: AlarmState) -> AlarmState:
        spec = self.spec
        description = (spec.priority, spec.text, spec.unit, spec.limit, spec.group)
        if description == (state.priority, state.text, state.unit, state.limit, state.group):
            return state
        return msgspec.structs.replace(
            state,
            priority=spec.priority,
            text=spec.text,
            value=_in_unit(state.value, state.unit, spec.unit),
            onset_value=_in_unit(state.onset_value, state.unit, spec.unit),
            unit=spec.unit,
            limit=spec.limit,
            group=spec.group,
        )

    def wait_for_value(self) -> None:
        """Mark the value as not yet read, so it is unknown whether the condition holds.

        A fault that has cleared keeps its quality, because its source need not report it again.
        """
        self.reading = Reading(quality=BAD | NOT_YET_READ)
        if self.is_listed and (self.spec.check is not None or self.state.is_active):
            self.state = msgspec.structs.replace(self.state, quality=self.reading.quality)

    def published_state(self) -> AlarmState:
        """Return the state as receivers have it. A start does not publish that the value is not yet read."""
        resumed = self.resumed
        if resumed is not None and msgspec.structs.replace(self.state, quality=resumed.quality) == resumed:
            return resumed
        return self.state

    def current_state(self) -> AlarmState:
        """Return the state with the current quality. Quality changes are only published for listed alarms."""
        quality = self.reading.quality
        if self.is_listed or quality == self.state.quality:
            return self.state
        return msgspec.structs.replace(self.state, quality=quality)

    @property
    def is_listed(self) -> bool:
        """Whether the alarm appears in the alarm list."""
        return self.state.is_retained or self.state.is_silenced_by_operator


def _in_unit(value: AlarmValue, old: str, new: str) -> AlarmValue:
    """Return a value in the unit `new`, or None for a number that cannot be converted."""
    if isinstance(value, int | float) and not isinstance(value, bool) and is_unit_changed(old, new):
        return convert_stored(value, old, new)
    return value


SAMPLES_MAX: Final = 60


class ChangeWindow:
    """Measures how much a value has changed within a sliding time window, using at most `SAMPLES_MAX`
    samples.
    """

    __slots__ = ("_over_ns", "_samples")

    def __init__(self, over_ns: int) -> None:
        self._over_ns = over_ns
        self._samples: deque[tuple[int, float, float]] = deque()  # time, value and proven value

    def reset(self) -> None:
        """Discard the samples after a gap in the data, during which the value may have changed slowly."""
        self._samples.clear()

    def add(self, value: float, proven: float, now_ns: int) -> tuple[float, float]:
        """Add a sample and return its largest distance from those in the window and the last one before it.

        `proven` differs from `value` for an estimate. The first result is the distance on which both agree,
        and the second the larger of their distances.
        """
        samples, over_ns = self._samples, self._over_ns
        while len(samples) > 1 and samples[1][0] <= now_ns - over_ns:
            samples.popleft()
        least = most = 0.0
        for _, before, proven_before in samples:
            low, high = value - before, proven - proven_before
            if low > high:
                low, high = high, low
            if high > most or -low > most:
                most = max(high, -low)
            if low > least or -high > least:
                least = max(low, -high)
        if not samples or now_ns - samples[-1][0] >= over_ns // SAMPLES_MAX:
            samples.append((now_ns, value, proven))
        return least, most
