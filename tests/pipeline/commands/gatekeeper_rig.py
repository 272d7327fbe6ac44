"""A site, routes and clocks for the command gatekeeper."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Point, Value, ValueType
from gateway.pipeline.commands.audit import Audit
from gateway.pipeline.commands.checks import Writable
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from tests.disk.faulty import FaultyFileSystem

SECOND = 1_000_000_000
WALL = 1_700_000_000 * SECOND
DIRECTORY = Path("/var/audit")


class Clock:
    def __init__(self) -> None:
        self.now_ns = 0
        self.synchronised = True

    def wall_ns(self) -> int:
        return WALL + self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns

    def is_synchronised(self) -> bool:
        return self.synchronised


class Route:
    """A fake route that responds immediately, or when released after `hold`."""

    def __init__(self, outcome: Outcome = Outcome.VERIFIED) -> None:
        self.outcome = outcome
        self.seen: list[Command] = []
        self.reached: asyncio.Event | None = None
        self.gate: asyncio.Event | None = None
        self.fault: BaseException | None = None

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        self.seen.append(command)
        if self.outcome is Outcome.VERIFIED:
            on_sent()
        if self.gate is not None and self.reached is not None:
            self.reached.set()
            await self.gate.wait()
        if self.fault is not None:
            raise self.fault
        return CommandResult(id=command.id, outcome=self.outcome, value=command.value)

    def hold(self) -> tuple[asyncio.Event, asyncio.Event]:
        """Make commands block from now on.

        Return an event that is set when one blocks, and an event that releases it.
        """
        self.reached, self.gate = asyncio.Event(), asyncio.Event()
        return self.reached, self.gate


class GatekeeperRig:
    """A gatekeeper with its disk, clock, audit log and route."""

    def __init__(self, disk: FaultyFileSystem | None = None, clock: Clock | None = None) -> None:
        self.disk = disk or FaultyFileSystem()
        self.clock = clock or Clock()
        self.route = Route()
        self.offline = ""
        self.progress: list[Outcome] = []
        self.tasks: list[asyncio.Task[None]] = []
        self.audit = Audit(self.disk, DIRECTORY)
        self.gatekeeper = Gatekeeper(
            clock=self.clock,
            audit=self.audit,
            opened=self.audit.open(WALL),
            run_in_thread=self.in_thread,
            launch=lambda _name, work: self.tasks.append(asyncio.create_task(work)),
            offline_reason=lambda _: self.offline,
        )
        types = {
            "on": ValueType.BOOL,
            "level": ValueType.INT,
            "sp": ValueType.FLOAT,
            "name": ValueType.STRING,
        }
        points = [
            Writable(
                point=Point(device="p1", tag=tag, type=kind, writable=True, unit="rpm", low=0, high=3000),
                high=2000,
            )
            for tag, kind in types.items()
        ]
        slow = Point(device="p1", tag="slow", type=ValueType.INT, writable=True)
        points.append(Writable(point=slow, interval_ns_min=SECOND))
        points.append(Writable(point=Point(device="p1", tag="pv", type=ValueType.INT)))
        self.gatekeeper.use_points({writable.point.name: writable for writable in points})

    async def in_thread(self, work: Callable[[], None]) -> None:
        await asyncio.sleep(0)
        work()

    def command(self, tag: str = "sp", value: Value = 5.0, **options: Any) -> Command:
        fields: dict[str, Any] = {
            "id": "a",
            "device": "p1",
            "issuer": "uplink:cloud",
            "received_ns": self.clock.wall_ns(),
            "deadline_monotonic_ns": self.clock.now_ns + 5 * SECOND,
        }
        return Command(tag=tag, value=value, **(fields | options))

    async def execute(self, command: Command, **options: Any) -> CommandResult:
        return await self.gatekeeper.execute(
            command, self.route, lambda result: self.progress.append(result.outcome), **options
        )

    def do(self, command: Command, **options: Any) -> CommandResult:
        return asyncio.run(self.execute(command, **options))


class LoopClock(Clock):
    """A clock that follows the event loop's time."""

    def monotonic_ns(self) -> int:
        return round(asyncio.get_running_loop().time() * SECOND)
