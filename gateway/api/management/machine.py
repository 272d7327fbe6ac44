"""`GET /machine`: the computer that the gateway runs on: processor, memory, disk, temperature."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Request, answer
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.role import Role

FIRST_S: Final = 0.25  # between two looks at the processor's counters, where nobody looked before
SHORTEST_NS: Final = 1_000_000_000
_KIB: Final = 1024


class Machine(msgspec.Struct, frozen=True, kw_only=True):
    """As Linux counts; null where it does not tell."""

    processors: int
    busy_percent: float  # of all processors, since somebody looked last
    memory_bytes: int
    memory_used_bytes: int  # what programs could not have
    disk_bytes: int  # where the gateway keeps its state
    disk_free_bytes: int
    temperature: float | None  # °C, of the warmest place that is measured
    up_s: float


class MachineResource:
    """Reads `/proc` and `/sys` when somebody asks."""

    def __init__(self, state: Path, *, clock: Clock, worker: Worker) -> None:
        self._state: Final = state
        self._clock: Final = clock
        self._worker: Final = worker
        self._before: tuple[int, int] | None = None  # busy and all ticks
        self._before_ns = 0
        self._busy_percent = 0.0

    def routes(self) -> tuple[Route, ...]:
        """Of the machine."""
        return (
            Route(
                method="GET",
                path="/machine",
                role=Role.VIEWER,
                handle=self._show,
                summary="Processor, memory, disk and temperature.",
                gives=Machine,
            ),
        )

    async def _show(self, _request: Request) -> Answer:
        return answer(await self._worker.run(self._look))

    def _look(self) -> Machine:
        """Blocks; the first time for a moment."""
        if self._before is None:
            self._before = _ticks()
            time.sleep(FIRST_S)
        now_ns = self._clock.monotonic_ns()
        if now_ns - self._before_ns > SHORTEST_NS:
            now = _ticks()
            passed = now[1] - self._before[1]
            if passed > 0:
                self._busy_percent = 100 * (now[0] - self._before[0]) / passed
            self._before, self._before_ns = now, now_ns
        memory, disk = _memory(), shutil.disk_usage(self._state)
        return Machine(
            processors=os.cpu_count() or 1,
            busy_percent=round(self._busy_percent, 1),
            memory_bytes=memory["MemTotal"],
            memory_used_bytes=memory["MemTotal"] - memory.get("MemAvailable", memory["MemFree"]),
            disk_bytes=disk.total,
            disk_free_bytes=disk.free,
            temperature=_temperature(),
            up_s=float(Path("/proc/uptime").read_text().split()[0]),
        )


def _ticks() -> tuple[int, int]:
    """Of all processors since the start of the machine: busy, and all."""
    counts = [int(one) for one in Path("/proc/stat").read_text().partition("\n")[0].split()[1:9]]
    idle = counts[3] + counts[4]
    return sum(counts) - idle, sum(counts)


def _memory() -> Mapping[str, int]:
    lines = (line.split() for line in Path("/proc/meminfo").read_text().splitlines())
    return {line[0].rstrip(":"): int(line[1]) * _KIB for line in lines}


def _temperature() -> float | None:
    found = []
    for path in Path("/sys/class/thermal").glob("thermal_zone*/temp"):
        try:
            found.append(int(path.read_text()) / 1000)
        except (OSError, ValueError):  # a sensor that is switched off
            continue
    return max(found, default=None)
