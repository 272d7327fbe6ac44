"""The firmware that a simulated board runs: a built-in boiler, or one that the caller describes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final, Protocol

import msgspec

from firmware_bridge.agent_client import Control
from firmware_bridge.agent_entries import Number
from firmware_bridge.interface import Heap, Pool
from firmware_bridge.simulation.kernel import Acquire, Give, InterruptPlan, Run, TaskPlan


class PointPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The declaration of one application point."""

    name: str
    unit: str = ""
    is_writable: bool = False


class Application(Protocol):
    """The application logic behind a board's points."""

    def values(self, now_us: int) -> Sequence[Number | None]:
        """Return one value for each point, or None for a point that currently has no value."""
        ...

    def write(self, point: int, value: Number) -> bool:
        """Write a point, and return False if the firmware rejects the value."""
        ...

    def load(self, recipe: bytes) -> bool:
        """Load the content of the buffer whose handle a client wrote to the point `recipe`.

        Return False to reject it.
        """
        ...


class Firmware(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that a simulated board declares.

    Among its statistics, `answered` and `starts` are real counters; the others grow with time.
    """

    name: str
    system: str = "simulation"
    tasks: tuple[TaskPlan, ...] = ()
    locks: tuple[str, ...] = ()
    interrupts: tuple[InterruptPlan, ...] = ()
    heaps: tuple[Heap, ...] = ()
    pools: tuple[Pool, ...] = ()
    points: tuple[PointPlan, ...] = ()
    controls: Mapping[str, frozenset[Control]] = MappingProxyType({})
    started_by_others: frozenset[str] = frozenset()  # jobs that clients may start
    watchdog_ms: int = 0
    statistics: tuple[str, ...] = ("smp.answered", "smp.starts")  # GROUP.NAME


class Boiler:
    """A sample application: a burner heats water to its setpoint."""

    def __init__(self) -> None:
        self._temperature = 20.0
        self._setpoint = 60.0
        self._burner = True
        self._recipe: int | None = None
        self._now_us = 0

    def values(self, now_us: int) -> Sequence[Number | None]:
        """Return temperature, setpoint, burner, door and recipe."""
        seconds, self._now_us = min((now_us - self._now_us) / 1e6, 600.0), now_us
        while seconds > 0:
            step_s = min(seconds, 1.0)
            if self._temperature < self._setpoint - 1:
                self._burner = True
            elif self._temperature > self._setpoint + 1:
                self._burner = False
            self._temperature += step_s * (1.2 if self._burner else 0.0) - step_s * (
                0.01 * (self._temperature - 15)
            )
            seconds -= step_s
        return round(self._temperature, 1), self._setpoint, self._burner, None, self._recipe

    def write(self, point: int, value: Number) -> bool:
        """Accept a setpoint from 20 to 90, and reject any other write."""
        if point != 1 or isinstance(value, bool) or not 20 <= value <= 90:
            return False
        self._setpoint = float(value)
        return True

    def load(self, recipe: bytes) -> bool:
        """Apply a recipe such as `setpoint 72.5`."""
        keyword, _, number = recipe.decode(errors="replace").partition(" ")
        try:
            is_accepted = keyword == "setpoint" and self.write(1, float(number))
        except ValueError:
            return False
        if is_accepted:
            self._recipe = len(recipe)
        return is_accepted


BOILER: Final = Firmware(
    name="boiler 1.4",
    tasks=(
        TaskPlan(
            name="control", priority=5, period_us=10_000, deadline_us=8_000, is_job=True, feeds_watchdog=True,
            steps=(Run(300), Acquire(0), Run(400), Give(0), Run(300)), stack_free_bytes=612,
        ),
        TaskPlan(name="agent", priority=4, period_us=100_000, steps=(Run(150),), stack_free_bytes=1204),
        TaskPlan(
            name="radio", priority=3, period_us=60_000, steps=(Run(12_000),), stack_bytes=4096,
            stack_free_bytes=1888,
        ),
        TaskPlan(
            name="record", priority=2, period_us=187_000, steps=(Acquire(0), Run(2_000), Give(0), Run(5_000)),
            stack_free_bytes=440,
        ),
        TaskPlan(name="flush", priority=1, steps=(Run(20_000),), is_job=True),
    ),
    locks=("bus",),
    interrupts=(
        InterruptPlan(number=8, name="timer", period_us=5_000, takes_us=12),
        InterruptPlan(number=17, name="flow", period_us=41_000, takes_us=30),
    ),
    heaps=(
        Heap(
            name="main", size_bytes=65_536, free_bytes=40_960, lowest_free_bytes=38_912,
            largest_free_bytes=32_768,
        ),
    ),
    pools=(Pool(name="messages", block_bytes=64, blocks=32, free=29, lowest_free=21),),
    points=(
        PointPlan(name="temperature", unit="°C"),
        PointPlan(name="setpoint", unit="°C", is_writable=True),
        PointPlan(name="burner"),
        PointPlan(name="door"),
        PointPlan(name="recipe", is_writable=True),
    ),
    controls=MappingProxyType(
        {
            "control": frozenset({"priority"}),
            "radio": frozenset({"priority", "suspend"}),
            "flow": frozenset({"mask"}),
        }
    ),
    started_by_others=frozenset({"flush"}),
    watchdog_ms=500,
)  # fmt: skip
