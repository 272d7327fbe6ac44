"""Benchmark: the write rate for keys replicated to two other sites, compared with keys that stay local."""

from __future__ import annotations

import asyncio
import os
import statistics
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

from bench.harness.rows import Figures, Plan
from gateway.aio.host.loop import run
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.system.waiting import until

ROUNDS: Final = 6  # each round measures both kinds of key in sequence
CLIENTS: Final = 16
VALUE: Final = b"v" * 256
KEYS: Final = 1000
OTHERS: Final = ("south", "west")


def measure_write_rates(folder: Path, plan: Plan) -> Figures:
    """Measure both write rates.

    The other sites are pinned to separate cores, as they would run on separate machines.
    """
    figures = Figures(row="sites")
    rules = [{"match": "shared/*", "at": ["north", *OTHERS]}]
    with RealSites(folder, ("north", *OTHERS), rules=rules) as sites:
        first, *more = sorted(os.sched_getaffinity(0))
        for name, site in sites.sites.items():
            for pid in _list_pids(site):
                _pin_to_cores(pid, {first} if name == "north" else set(more or [first]))
        north = sites["north"]
        until(
            lambda: north.cluster("sites").count(" connected for") == len(OTHERS),
            "connections to the other sites",
        )
        span_s = plan.window_s / (2 * ROUNDS)
        rounds = [
            (
                run(_measure_write_rate(north, "shared", span_s)),
                run(_measure_write_rate(north, "own", span_s)),
            )
            for _ in range(ROUNDS)
        ]
        figures.extra["attached x"] = statistics.median(shared / local for shared, local in rounds)
        shared, local = (statistics.median(rates) for rates in zip(*rounds, strict=True))
        figures.lines.append(f"writes of shared keys {shared:.0f}/s, of local keys {local:.0f}/s")
        value = ("get", "shared/*", "--json")
        until(
            lambda: all(sites[name].cluster(*value).count("\n") >= KEYS for name in OTHERS),
            "replication of all keys",
        )
    return figures


async def _measure_write_rate(site: RealSite, prefix: str, span_s: float) -> float:
    """Return the writes per second that native clients achieve under `prefix`."""
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(site.members.client()) for _ in range(CLIENTS)]

        async def write_until(number: int, until_s: float) -> int:
            count = 0
            while time.monotonic() < until_s:
                count += 1
                key = f"{prefix}/{(count * CLIENTS + number) % KEYS}"
                await clients[number].put(key.encode(), VALUE)
            return count

        for for_s in (span_s / 5, span_s):
            until_s = time.monotonic() + for_s
            done = await asyncio.gather(*[write_until(number, until_s) for number in range(CLIENTS)])
        return sum(done) / span_s


def _list_pids(site: RealSite) -> list[int]:
    running = [gateway.running.pid for gateway in site.members.gateways.values()]
    return running + [
        storage.process.pid for storage in site.storages.values() if storage.process is not None
    ]


def _pin_to_cores(pid: int, cores: set[int]) -> None:
    for task in Path(f"/proc/{pid}/task").iterdir():
        os.sched_setaffinity(int(task.name), cores)
