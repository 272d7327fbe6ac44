"""Counters as masters have them frozen: at once, at a time to come, or again and again."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

import msgspec

from drivers.dnp3.database import StaticData
from drivers.dnp3.notes import OutstationEvents
from drivers.dnp3.shown import ServedPoint
from gateway.aio.waiting import wait_at_most
from gateway.core.clock import Clock
from gateway.core.errors import StorageError

_log = logging.getLogger("gateway.dnp3")

EVERY_NS_MIN: Final = 1_000_000_000
_LOOK_S: Final = 1.0  # the clock may be set meanwhile


class _Plan(msgspec.Struct):
    due_ns: int  # UTC, since 1970
    every_ns: int  # 0: once
    points: list[ServedPoint]


class Freezer:
    """Of one outstation, for all its masters. What is planned lasts until the gateway starts anew."""

    def __init__(self, data: StaticData, notes: OutstationEvents, clock: Clock) -> None:
        self._data: Final = data
        self._notes: Final = notes
        self._clock: Final = clock
        self._plans: list[_Plan] = []  # a counter is in one at the most
        self._has_changed: Final = asyncio.Event()

    def freeze(self, chosen: Sequence[ServedPoint]) -> list[ServedPoint]:
        """At once. Those that may be cleared are given back, for `freeze_tallies`."""
        tallies = [one for one in chosen if one.is_tally]
        if len(tallies) < len(chosen):
            self._data.freeze([one for one in chosen if not one.is_tally])
        return tallies

    async def freeze_tallies(self, tallies: Sequence[ServedPoint], *, clear: bool = False) -> bool:
        """On disk. `clear`: they count from 0 on; False where that failed, and nothing was done."""
        try:
            rows, at_ns = await self._notes.freeze(tallies, clear=clear)
        except StorageError as error:
            kept = "are not cleared" if clear else "are frozen until a restart only"
            _log.error(f"counters {kept}", extra={"reason": str(error)})
            if clear:
                return False
            self._data.freeze(tallies)
        else:
            self._data.keep_frozen(rows, at_ns)
        return True

    def plan(self, chosen: Sequence[ServedPoint], at_ns: int, every_ns: int) -> bool:
        """From `at_ns` on, UTC, and again after each `every_ns` where that is not 0; in place of what was
        planned for them.

        False, and nothing changes, for a time that has passed, or less than a second in between.
        """
        now_ns = self._clock.wall_ns()
        if 0 < every_ns < EVERY_NS_MIN or (not every_ns and at_ns < now_ns):
            return False
        self.forget(chosen)
        plan = _Plan(at_ns, every_ns, list(chosen))
        if plan.due_ns < now_ns:
            plan.due_ns = _next_ns(plan, now_ns)
        self._plans.append(plan)
        self._has_changed.set()
        return True

    def forget(self, chosen: Sequence[ServedPoint]) -> None:
        """Nothing is planned for these any more."""
        gone = frozenset(chosen)
        for plan in self._plans:
            plan.points = [one for one in plan.points if one not in gone]
        self._plans = [plan for plan in self._plans if plan.points]

    async def run(self) -> None:
        """Freeze what is due, until cancelled."""
        while True:
            now_ns = self._clock.wall_ns()
            due = [plan for plan in self._plans if plan.due_ns <= now_ns]
            for plan in due:
                if tallies := self.freeze(plan.points):
                    await self.freeze_tallies(tallies)
                if plan.every_ns:
                    plan.due_ns = _next_ns(plan, now_ns)
            self._plans = [plan for plan in self._plans if plan.due_ns > now_ns]
            self._has_changed.clear()
            left_ns = [max(0, plan.due_ns - self._clock.wall_ns()) for plan in self._plans]
            wait_s = min(_LOOK_S, min(left_ns) / 1e9) if left_ns else None
            await wait_at_most(wait_s, self._has_changed)


def _next_ns(plan: _Plan, now_ns: int) -> int:
    """After now, on its own grid."""
    return plan.due_ns + ((now_ns - plan.due_ns) // plan.every_ns + 1) * plan.every_ns
