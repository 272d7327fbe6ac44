"""Freezes counters at a master's request: immediately, at a given time, or periodically."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from drivers.dnp3.serving.database import COUNTER, StaticData
from drivers.dnp3.serving.outstation_events import OutstationEvents, Row
from drivers.dnp3.serving.served_point import ServedPoint
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.kit.polled_totals import OLD, PolledTotal, old_totals, renew_totals

_log = logging.getLogger("gateway.dnp3")

EVERY_NS_MIN: Final = 1_000_000_000
_POLL_S: Final = 1.0  # maximum sleep, because the wall clock may be adjusted


class _Plan(msgspec.Struct):
    due_ns: int  # UTC, since 1970
    every_ns: int  # 0 for a single freeze
    indexes: list[int]


class Freezer:
    """Freezes one outstation's counters for all its masters. Schedules last until the gateway restarts."""

    def __init__(self, data: StaticData, notes: OutstationEvents, clock: Clock) -> None:
        self._data: Final = data
        self._notes: Final = notes
        self._clock: Final = clock
        self._plans: list[_Plan] = []  # each counter is in at most one plan
        self._has_changed: Final = asyncio.Event()

    def freeze_at_once(self, chosen: Sequence[ServedPoint]) -> bool:
        """Freeze counters now. Return False if that is only provisional, and `freeze` must follow.

        A master may read the frozen values without waiting for the response, or asking for one.
        """
        now_ns = self._clock.monotonic_ns()
        is_final = not any(point.is_tally for point in chosen) and not self._old(chosen, now_ns)
        rows = self._data.rows([point for point in chosen if not point.is_tally])
        self._data.keep_frozen(self._marked(rows, now_ns), self._clock.wall_ns(), is_news=is_final)
        return is_final

    async def freeze(self, chosen: Sequence[ServedPoint], *, clear: bool = False) -> bool:
        """Read the counters whose totals are old, and freeze all. The values of resettable ones are stored.

        With `clear`, also reset them to 0. Return False if that failed, in which case nothing has changed.
        """
        data, now_ns = self._data, self._clock.monotonic_ns()
        await renew_totals(self._old(chosen, now_ns), data.devices, data.values, now_ns)
        resettable = [point for point in chosen if point.is_tally]
        others = data.rows([point for point in chosen if not point.is_tally])
        data.keep_frozen(self._marked(others, now_ns), self._clock.wall_ns())
        if not resettable:
            return True
        try:
            rows, at_ns = await self._notes.freeze(resettable, clear=clear)
        except StorageError as error:
            consequence = (
                "were not cleared" if clear else "were frozen in memory only and will be lost on restart"
            )
            _log.error(f"counters {consequence}", extra={"reason": str(error)})
            if clear:
                return False
            rows, at_ns = data.rows(resettable), self._clock.wall_ns()
        data.keep_frozen(self._marked(rows, now_ns), at_ns)
        return True

    def _old(self, chosen: Iterable[ServedPoint], frozen_ns: int) -> set[PolledTotal]:
        return old_totals([point.total for point in chosen], self._data.values, frozen_ns)

    def _marked(self, rows: Sequence[Row], frozen_ns: int) -> list[Row]:
        old = self._old([row[0] for row in rows], frozen_ns)
        return [
            (point, value, q.worst(quality, OLD) if point.total in old else quality, native)
            for point, value, quality, native in rows
        ]

    def plan(self, chosen: Sequence[ServedPoint], at_ns: int, every_ns: int) -> bool:
        """Schedule a freeze at `at_ns` (UTC), repeated every `every_ns` unless that is 0.

        Replaces these counters' schedule.

        Return False, and change nothing, for a single freeze in the past or an interval under one second.
        """
        now_ns = self._clock.wall_ns()
        if 0 < every_ns < EVERY_NS_MIN or (not every_ns and at_ns < now_ns):
            return False
        self.unschedule(chosen)
        plan = _Plan(at_ns, every_ns, [point.index for point in chosen])
        if plan.due_ns < now_ns:
            plan.due_ns = _next_ns(plan, now_ns)
        self._plans.append(plan)
        self._has_changed.set()
        return True

    def unschedule(self, chosen: Sequence[ServedPoint]) -> None:
        """Cancel all scheduled freezes of these counters."""
        removed = {point.index for point in chosen}
        for plan in self._plans:
            plan.indexes = [index for index in plan.indexes if index not in removed]
        self._plans = [plan for plan in self._plans if plan.indexes]

    async def run(self) -> None:
        """Run the scheduled freezes until cancelled."""
        while True:
            now_ns = self._clock.wall_ns()
            due = [plan for plan in self._plans if plan.due_ns <= now_ns]
            for plan in due:
                await self.freeze(self._data.points(COUNTER, plan.indexes))
                if plan.every_ns:
                    plan.due_ns = _next_ns(plan, now_ns)
            self._plans = [plan for plan in self._plans if plan.due_ns > now_ns]
            self._has_changed.clear()
            left_ns = [max(0, plan.due_ns - self._clock.wall_ns()) for plan in self._plans]
            wait_s = min(_POLL_S, min(left_ns) / 1e9) if left_ns else None
            await wait_at_most(wait_s, self._has_changed)


def _next_ns(plan: _Plan, now_ns: int) -> int:
    """Return the plan's first scheduled time after `now_ns`."""
    return plan.due_ns + ((now_ns - plan.due_ns) // plan.every_ns + 1) * plan.every_ns
