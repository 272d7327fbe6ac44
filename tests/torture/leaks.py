"""Repeats every kind of outage in one simulated process, and checks that no resource grows.

The simulator's stories check the values, but are too short to show a leak.
"""

from __future__ import annotations

import asyncio
import random
import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tests.simulation.gateway.runner import perform, start_parts
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World
from tests.support import virtual_time
from tests.torture.growth import WARM_UP, Sample, SoakResult, growth, minimum_counts, process_counts

QUIET_S: Final = 200  # at the end of a cycle, for deliveries to catch up
OUTAGES: Final = {
    "broker away": ("cloud goes refuse", "cloud goes up"),
    "broker unresponsive": ("cloud goes silent", "cloud goes up"),
    "broker cuts": ("cloud reset",) * 10,
    "device away": ("plc goes refuse", "plc goes up"),
    "device unresponsive": ("plc goes silent", "plc goes up"),
    "disk full": ("disk fill", "disk free"),
    "clock steps": ("clock step 86400", "clock step -172800", "clock synchronise"),
    "reloads": ("gateway reload", "plc retune", "cloud retune") * 2,
}


def soak(months: float, *, seed: int, say: Callable[[str], None]) -> SoakResult:
    """Run one cycle per day, with a scan every 10 s."""
    cycles = max(WARM_UP + 3, round(months * 30))
    return find_leaks(seed=seed, cycles=cycles, cycle_s=86_400, scan_s=10, say=say)


def find_leaks(
    *, seed: int, cycles: int, cycle_s: int, scan_s: int, say: Callable[[str], None]
) -> SoakResult:
    """Run cycles of outages, and count the resources after each."""
    chance, outages = random.Random(seed), dict.fromkeys(OUTAGES, cycles)
    result = SoakResult(seed=seed, hours=0, samples=[], values=0, duplicates=0, outages=outages, faults=[])

    async def main(folder: Path) -> None:
        async with World(seed, Trace({"plc": {"scan": scan_s}, "cloud": {}}), folder) as world:
            await start_parts(world)
            await world.start()
            for _ in range(cycles):
                await _run_cycle(world, chance, cycle_s)
                result.hours += cycle_s / 3600
                await _check_recovery(world, result)
                result.samples.append(Sample(result.hours, await minimum_counts(lambda: _count(world))))
                say(result.samples[-1].line())
            await world.stop()

    with TemporaryDirectory(prefix="gateway-soak-") as folder:
        virtual_time.run(main(Path(folder)), limit_ns=2 * cycles * cycle_s * 10**9)
    result.faults += growth(result.samples)
    return result


async def _run_cycle(world: World, chance: random.Random, cycle_s: float) -> None:
    share_s = (cycle_s - QUIET_S) / len(OUTAGES)
    for steps in chance.sample(list(OUTAGES.values()), len(OUTAGES)):
        for step in steps:
            await perform(world, step)
            await asyncio.sleep(share_s / len(steps) * chance.uniform(0.5, 1.5))
    await asyncio.sleep(QUIET_S)


async def _check_recovery(world: World, result: SoakResult) -> None:
    numbers = [item.number for item in world.trace.arrivals if item.receiver == "cloud" and item.number]
    result.values += len(set(numbers))
    result.duplicates += len(numbers) - len(set(numbers))
    await world.observe()
    status = await world.get("/v1/status")
    [uplink] = status["uplinks"]
    faults = world.trace.samples[-1].reasons + [log.traceback for log in world.trace.logs if log.traceback]
    if uplink["dropped_total"] or uplink["quarantined_total"] or status["journal"]["damaged_total"]:
        faults.append(f"dropped, quarantined or damaged: {uplink} {status['journal']}")
    result.faults += [f"hour {result.hours:g}: {fault}" for fault in faults]


def _count(world: World) -> dict[str, int]:
    world.forget()
    machine = world.machine
    counts = {
        "connections": len(machine.network.streams),
        "files": len(list(machine.state.rglob("*"))),
        "journal_bytes": sum(path.stat().st_size for path in machine.state.glob("journal/**/*.log")),
        "audit_bytes": sum(path.stat().st_size for path in machine.state.glob("audit/*")),
        "backlog": machine.gateway.status.status().uplinks[0].backlog,
    }
    for family in machine.gateway.status.families():
        if family.kind == "gauge":
            counts |= {sys.intern(f"{family.name} {item.labels}"): int(item.value) for item in family.samples}
    return counts | process_counts(machine._loop)
