"""`GET /machine`: the CPU, memory, disk and temperature of the computer that the gateway runs on."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.request import Request, Response, json_response
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.role import Role

FIRST_SAMPLE_S: Final = 0.25  # interval between the two CPU samples of the first request
SAMPLE_INTERVAL_MIN_NS: Final = 1_000_000_000
_KIB: Final = 1024


class Machine(msgspec.Struct, frozen=True, kw_only=True):
    """The machine's resource usage as reported by Linux; null if unavailable."""

    processors: int
    busy_percent: float  # across all CPUs, since the previous request
    memory_bytes: int
    memory_used_bytes: int  # memory that is not available to programs
    disk_bytes: int  # size of the file system with the state directory
    disk_free_bytes: int
    temperature: float | None  # °C, of the hottest sensor
    up_s: float


class MachineResource:
    """The route `/machine`, which reads `/proc` and `/sys` on each request."""

    def __init__(self, state: Path, *, clock: Clock, worker: Worker) -> None:
        self._state: Final = state
        self._clock: Final = clock
        self._worker: Final = worker
        self._before: tuple[int, int] | None = None  # busy and total ticks of the previous sample
        self._before_ns = 0
        self._busy_percent = 0.0

    def routes(self) -> tuple[Route, ...]:
        """Return the machine route."""
        return (
            Route(
                method="GET",
                path="/machine",
                role=Role.VIEWER,
                handle=self._show,
                summary="Get the CPU, memory and disk usage and the temperature.",
                gives=Machine,
            ),
        )

    async def _show(self, _request: Request) -> Response:
        return json_response(await self._worker.run(self._sample))

    def _sample(self) -> Machine:
        """Sample the machine's state. Blocks, and sleeps briefly on the first call."""
        if self._before is None:
            self._before = _ticks()
            time.sleep(FIRST_SAMPLE_S)
        now_ns = self._clock.monotonic_ns()
        if now_ns - self._before_ns > SAMPLE_INTERVAL_MIN_NS:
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
    """Return the busy and total ticks of all CPUs since boot."""
    counts = [int(field) for field in Path("/proc/stat").read_text().partition("\n")[0].split()[1:9]]
    idle = counts[3] + counts[4]
    return sum(counts) - idle, sum(counts)


def _memory() -> Mapping[str, int]:
    lines = (line.split() for line in Path("/proc/meminfo").read_text().splitlines())
    return {line[0].rstrip(":"): int(line[1]) * _KIB for line in lines}


def _temperature() -> float | None:
    temperatures = []
    for path in Path("/sys/class/thermal").glob("thermal_zone*/temp"):
        try:
            temperatures.append(int(path.read_text()) / 1000)
        except (OSError, ValueError):  # the sensor is disabled
            continue
    return max(temperatures, default=None)
