"""One alarm: what the configuration or a device says of it, and how it is now."""

from __future__ import annotations

import math
from collections import deque
from typing import Final, TypeAlias

import msgspec

from gateway.core.alarms import AlarmPriority, AlarmState, AlarmValue
from gateway.core.quality import BAD, GOOD, NOT_YET_READ, Quality


class ClockReading(msgspec.Struct, frozen=True, gc=False):
    """Now, by both clocks. Delays go by the monotonic one, what people read by the other."""

    wall_ns: int
    monotonic_ns: int


class Reading(msgspec.Struct, frozen=True, gc=False):
    """The value that an alarm is about, as it was read last."""

    value: AlarmValue = None
    quality: Quality = GOOD
    source_time_ns: int | None = None


class Limit(msgspec.Struct, frozen=True, kw_only=True):
    """Active beyond `at`. Once active, it is over at `clears_at`."""

    at: float
    clears_at: float
    is_above: bool

    def holds(self, value: float, *, is_active: bool) -> bool:
        """Whether the value is beyond the limit that counts now."""
        bound = self.clears_at if is_active else self.at
        return value > bound if self.is_above else value < bound

    def calm(self, *, is_active: bool, holds: bool) -> tuple[float, float]:
        """The lowest and the highest value with which `holds` stays what it is."""
        bound = self.clears_at if is_active else self.at
        if self.is_above:
            return (math.nextafter(bound, math.inf), math.inf) if holds else (-math.inf, bound)
        return (-math.inf, math.nextafter(bound, -math.inf)) if holds else (bound, math.inf)


class State(msgspec.Struct, frozen=True, kw_only=True):
    """Active at one of these values, or while one of these bits is set."""

    values: tuple[AlarmValue, ...] = ()
    bits: int = 0

    def holds(self, value: AlarmValue) -> bool:
        """Whether it is one of them."""
        return value in self.values or (self.bits != 0 and isinstance(value, int) and value & self.bits != 0)


class Rate(msgspec.Struct, frozen=True, kw_only=True):
    """Active while the value has changed by more than `limit` within the time just past."""

    limit: float
    over_ns: int


class Silence(msgspec.Struct, frozen=True, kw_only=True):
    """Active once there was no value for so long."""

    after_ns: int


Check: TypeAlias = Limit | State | Rate | Silence


class AlarmSpec(msgspec.Struct, frozen=True, kw_only=True):
    """What makes an alarm, and what people read of it. `check` is None for what a device reports itself."""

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

    @property
    def name(self) -> str:
        """As `AlarmState.name`."""
        return f"{self.source}:{self.condition}"

    @property
    def limit(self) -> float | None:
        """The number that people set."""
        if isinstance(self.check, Limit):
            return self.check.at
        return self.check.limit if isinstance(self.check, Rate) else None


class Alarm:
    """One alarm at work. Only `AlarmRegister` changes its state."""

    __slots__ = ("bad_since_ns", "due_ns", "reading", "spec", "state", "turned_ns")

    def __init__(self, spec: AlarmSpec, before: AlarmState | None = None) -> None:
        """`before`: how it was, where it was there before."""
        self.spec = spec
        self.state = self._described(before or AlarmState(source=spec.source, condition=spec.condition))
        self.reading = Reading()
        self.turned_ns: int | None = None  # since when the condition says otherwise than the state; monotonic
        self.bad_since_ns: int | None = None  # when a bad value paused the running delay; monotonic
        self.due_ns: int | None = None  # when `AlarmRegister.due` looks at it

    def describe(self, spec: AlarmSpec) -> None:
        """From now on this is what people read of it."""
        self.spec = spec
        self.state = self._described(self.state)

    def _described(self, state: AlarmState) -> AlarmState:
        spec = self.spec
        said = (spec.priority, spec.text, spec.unit, spec.limit, spec.group)
        if said == (state.priority, state.text, state.unit, state.limit, state.group):
            return state
        return msgspec.structs.replace(
            state,
            priority=spec.priority,
            text=spec.text,
            unit=spec.unit,
            limit=spec.limit,
            group=spec.group,
        )

    def wait_for_value(self) -> None:
        """Nothing was read yet: nobody knows whether the condition holds."""
        self.reading = Reading(quality=BAD | NOT_YET_READ)
        if self.is_listed:
            self.state = msgspec.structs.replace(self.state, quality=self.reading.quality)

    def shown(self) -> AlarmState:
        """Its state with the quality of today: changes of that are told only of what is in the list."""
        quality = self.reading.quality
        if self.is_listed or quality == self.state.quality:
            return self.state
        return msgspec.structs.replace(self.state, quality=quality)

    @property
    def is_listed(self) -> bool:
        """Whether people see it in the list."""
        return self.state.is_retained or self.state.is_silenced_by_people


SAMPLES_MAX: Final = 60


class Change:
    """By how much a value has changed within the time just past, from at most `SAMPLES_MAX` of its values."""

    __slots__ = ("_over_ns", "_samples")

    def __init__(self, over_ns: int) -> None:
        self._over_ns = over_ns
        self._samples: deque[tuple[int, float]] = deque()

    def forget(self) -> None:
        """Nothing is known for a while: it may have changed slowly meanwhile."""
        self._samples.clear()

    def add(self, value: float, now_ns: int) -> float:
        """The largest distance from one of the values since then; the last one before it counts too."""
        samples, over_ns = self._samples, self._over_ns
        while len(samples) > 1 and samples[1][0] <= now_ns - over_ns:
            samples.popleft()
        found = max([abs(value - before) for _, before in samples], default=0.0)
        if not samples or now_ns - samples[-1][0] >= over_ns // SAMPLES_MAX:
            samples.append((now_ns, value))
        return found
