"""Benchmark: the gain of the `auto_tune` policy over fixed settings, on real gateways.

`script/bench auto-tune` runs two pairs of sites at the same time, one with the policy and one without. Each
pair is joined by a network link with a round trip of 200 ms and gets the same bursts of changes. The result
is the time from a write at one site until a watch at the other site reports it.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack, aclosing
from pathlib import Path
from typing import Final

from bench.harness.rig import RigError
from gateway.aio.host.loop import run
from gateway.cluster.client import ClusterClient
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Put, Transaction
from tests.cluster.storage.sites.site_processes import RealSites
from tests.cluster.storage.sites.wan_link import WanLink
from tests.system.waiting import Background

PREFIX: Final = b"readings/"
ROUND_TRIP_S: Final = 0.2
BURST_S: Final = 1.5  # interval between bursts
TRANSACTION_KEYS: Final = 10
ARRIVAL_S: Final = 60.0  # timeout after which a change counts as lost


def start_site_pair(folder: Path, stack: ExitStack, *, policies: list[str]) -> RealSites:
    """Start two sites of one gateway each; `stack` stops them."""
    background = Background()
    stack.callback(background.close)
    sites = RealSites(
        folder,
        rules=[{"match": f"{PREFIX.decode()}*", "at": ["north", "south"], "policies": policies}],
        ways=lambda _from_site, _to_site, port: WanLink(port, background, delay_s=ROUND_TRIP_S / 2).address,
    )
    stack.push(sites)
    for site in sites.sites.values():
        site.members.start_all()
        site.storages[1].start()
    return sites


async def send_burst(writer: ClusterClient, reader: ClusterClient, keys: int) -> list[float]:
    """Write all keys at one site, and return the seconds after which each arrived at the other."""
    revision = (await reader.look(PREFIX)).revision
    started_s, delays_s = time.monotonic(), list[float]()
    value = str(time.time_ns()).encode().ljust(100)
    puts = [Put(PREFIX + b"%d" % number, value) for number in range(keys)]
    writes = [
        Transaction((), tuple(puts[at : at + TRANSACTION_KEYS])) for at in range(0, keys, TRANSACTION_KEYS)
    ]
    await asyncio.gather(*map(writer.change, writes))
    watch = reader.watch(PREFIX, end_of(PREFIX), from_revision=revision + 1)
    async with asyncio.timeout(ARRIVAL_S), aclosing(watch) as updates:
        async for update in updates:
            arrived = sum(change.item is not None and change.item.value == value for change in update.changes)
            delays_s += [time.monotonic() - started_s] * arrived
            if len(delays_s) >= keys:
                return delays_s
    raise RigError("the watch has ended")


async def send_bursts(sites: RealSites, *, bursts: int, keys: int, offset_s: float) -> list[list[float]]:
    """Return the delays of each burst. `offset_s` keeps the two pairs from competing for the cores."""
    async with sites["north"].members.client() as writer, sites["south"].members.client() as reader:
        await send_burst(writer, reader, keys)  # warm-up: the sites first have to connect
        due_s = (time.monotonic() // BURST_S + 1) * BURST_S + offset_s
        delays_s = []
        for number in range(bursts):
            await asyncio.sleep(due_s + number * BURST_S - time.monotonic())
            delays_s.append(await send_burst(writer, reader, keys))
    return delays_s


async def print_mean_delays(fixed: RealSites, tuned: RealSites, *, bursts: int, keys: int) -> None:
    """Print the mean delays in each third of the run."""
    results = await asyncio.gather(
        send_bursts(fixed, bursts=bursts, keys=keys, offset_s=0.0),
        send_bursts(tuned, bursts=bursts, keys=keys, offset_s=BURST_S / 2),
    )
    print(f"{'mean delay, ms':18}{'fixed':>8}{'auto_tune':>11}{'ratio':>7}")
    for third, title in enumerate(("first third", "second third", "last third")):
        part = slice(third * bursts // 3, (third + 1) * bursts // 3)
        fixed_s, tuned_s = (statistics.fmean(map(statistics.fmean, delays[part])) for delays in results)
        print(f"{title:18}{fixed_s * 1000:8.0f}{tuned_s * 1000:11.0f}{tuned_s / fixed_s:7.2f}")


def main() -> int:
    """Run the benchmark, print the results and return 0."""
    parser = argparse.ArgumentParser(prog="script/bench auto-tune", description=__doc__)
    parser.add_argument("--seconds", type=float, default=90.0)
    parser.add_argument("--keys", type=int, default=1000, help="keys per burst")
    parser.add_argument(
        "--real-time", action="store_true", help="no effect: the policy always runs in real time"
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="gateway-bench-tune-") as name, ExitStack() as stack:
        fixed = start_site_pair(Path(name, "fixed"), stack, policies=[])
        tuned = start_site_pair(Path(name, "tuned"), stack, policies=["auto_tune"])
        run(
            print_mean_delays(
                fixed, tuned, bursts=max(3, round(options.seconds / BURST_S)), keys=options.keys
            )
        )
        print(tuned["north"].cluster("explain", f"{PREFIX.decode()}*"))
    return 0


if __name__ == "__main__":
    sys.exit(main())
