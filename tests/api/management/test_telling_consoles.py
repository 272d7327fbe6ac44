"""What changes of the tags is worked out once a second for everybody, and only while a console wants it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from gateway.api.management.service import ManagementService
from gateway.api.management.wire import AlarmTally, Changes, ConsoleState
from tests.aio.memory import LoopClock
from tests.api.v1_rig import ports_with
from tests.virtual_time import run


class Console:
    """A channel that keeps what it is told."""

    def __init__(self) -> None:
        self.told: list[Any] = []
        self.catalogue = 0
        self.takes_more = True

    def send(self, message: Any) -> None:
        if not isinstance(message, AlarmTally):
            self.told.append(message)


def test_a_certificate_that_ends_soon_and_a_full_audit_are_warnings() -> None:
    """Those that name a certificate are an alarm, too: see `gateway.features.alarms.own_alarms`."""

    async def main() -> None:
        clock: Any = LoopClock()
        service = ManagementService(ports_with(clock=clock, state=Path()))
        day_ms, now_ms = 86_400_000, clock.wall_ns() // 1_000_000
        channel: Any = Console()
        for days, warnings in ((15, ()), (13.5, ("ends in 13 days",)), (-1, ("has ended",)), (0, ())):
            ends_ms = int(now_ms + days * day_ms) if days else 0  # 0: it has none
            service.heard(channel, ConsoleState("https://gw1:8443", ends_ms))
            expected = tuple(f"the certificate of https://gw1:8443 {one}" for one in warnings)
            assert service.health().warnings == expected
        log = SimpleNamespace(fault="audit/access.jsonl: no space left")
        router = SimpleNamespace(table=SimpleNamespace(faults=[]))
        service._resources = SimpleNamespace(access=SimpleNamespace(log=log), router=router)  # type: ignore[assignment]  # only what is used
        [warning] = service.health().warnings
        assert warning.endswith("cannot be written down: audit/access.jsonl: no space left")

    run(main())


def test_it_is_worked_out_once_for_all_and_not_at_all_while_nobody_looks() -> None:
    async def main() -> None:
        worked_out: list[Changes] = []
        tasks = []

        def changes() -> Changes:
            worked_out.append(Changes(0, len(worked_out), is_synchronised=True, groups=[]))
            return worked_out[-1]

        supervisor = SimpleNamespace(launch=lambda _name, work: tasks.append(asyncio.ensure_future(work)))
        service = ManagementService(ports_with(clock=LoopClock(), state=Path(), supervisor=supervisor))
        service._live = SimpleNamespace(catalogue=0, changes=changes)  # type: ignore[assignment]  # as above
        first, second = Console(), Console()
        await asyncio.sleep(10)
        assert worked_out == []
        for console in (first, second):
            service.follow(console, is_wanted=True)  # type: ignore[arg-type]  # as above
        await asyncio.sleep(10)
        assert 9 <= len(worked_out) <= 11
        assert first.told == second.told == worked_out
        for console in (first, second):
            service.follow(console, is_wanted=False)  # type: ignore[arg-type]  # as above
        await asyncio.sleep(10)
        assert len(worked_out) <= 11
        assert all(task.done() for task in tasks)

    run(main())
