"""Compare `auto_tune` with fixed settings, on the real change stream over simulated lines.

`python -m tests.cluster.storage.sites.policies.tuning_trials [LINK [WORKLOAD]]` prints the table.
"""

from __future__ import annotations

import asyncio
import random
import sys
from statistics import fmean

import msgspec

from gateway.cluster.replication.auto_tune import DEFAULTS, Settings
from gateway.cluster.storage.sites.changes.messages import Changed
from gateway.cluster.wire.commands import Put, Transaction
from tests.cluster.storage.sites.policies.policy_sites import make_plant
from tests.support.virtual_time import run

# round trip in seconds, bytes per second
LINKS = {"LAN": (0.002, 12.5e6), "mobile": (0.1, 32e3), "satellite": (0.7, 250e3)}
# keys per burst, seconds between bursts
WORKLOADS = {"trickle": (1, 0.5), "transactions": (30, 3.0), "bursts": (300, 15.0), "floods": (1500, 30.0)}
FIXED = (
    *[Settings(batch=batch) for batch in (16, 64, 128, 512, 1024, 4096)],
    Settings(gather_s=0.1),
    Settings(compress_from=1 << 30),
)
TRANSACTION_KEYS = 10


def trial(link, workload, fixed=None, *, seconds=300):
    """Return each burst's time and mean delay, and the settings after it. Without `fixed`, they are tuned."""
    (round_trip_s, bytes_per_s), (keys, interval_s) = LINKS[link], WORKLOADS[workload]
    rule = {"match": "a/*", "at": ["north", "south"], "policies": [] if fixed else ["auto_tune"]}
    plant, chance, jitter = make_plant([rule]), random.Random(1), random.Random(2)
    plant.delay_s = round_trip_s / 2
    plant.travel = lambda *_: asyncio.sleep(plant.delay_s * jitter.uniform(0.9, 1.1))
    north, south = plant["north"], plant["south"]
    handle_request, bursts, settings = south.handle_request, [], []

    async def receive(sender, request):
        if isinstance(request, Changed):
            await asyncio.sleep(len(msgspec.msgpack.encode(request)) / bytes_per_s)
        return await handle_request(sender, request)

    async def watch():
        async for update in south.copy.subscribe(b"a/", b"a0"):
            for change in update.changes:
                written_s, delays_s = bursts[int(change.key.split(b"/")[1])]
                delays_s.append(asyncio.get_running_loop().time() - written_s)

    async def main():
        async with plant:
            await asyncio.sleep(10)
            tuner = north.parts[1]._policies_for("south", "a/*").tuner
            tuner.best = fixed or DEFAULTS
            south.handle_request = receive
            south.spawn(watch())
            for burst in range(round(seconds / interval_s)):
                bursts.append((asyncio.get_running_loop().time(), []))
                puts = [
                    Put(b"a/%d/%d" % (burst, key), chance.randbytes(100).hex().encode())
                    for key in range(keys)
                ]
                for start in range(0, keys, TRANSACTION_KEYS):
                    await north.engine.change(Transaction((), tuple(puts[start : start + TRANSACTION_KEYS])))
                await asyncio.sleep(interval_s * chance.uniform(0.8, 1.2))
                settings.append(tuner.best)
            await asyncio.sleep(60)

    run(main())
    assert {len(delays_s) for _, delays_s in bursts} == {keys}
    return [
        (written_s - bursts[0][0], fmean(delays_s), used)
        for (written_s, delays_s), used in zip(bursts, settings, strict=True)
    ]


def mean_delay_s(bursts):
    return fmean(delay_s for _, delay_s, _ in bursts)


def compare(link, workload, *, alternatives=FIXED, minutes=6, fixed_s=60):
    """Return the delays with the defaults, the best fixed setting and `auto_tune`."""
    fixed = [
        mean_delay_s(trial(link, workload, choice, seconds=fixed_s)) for choice in (DEFAULTS, *alternatives)
    ]
    bursts = trial(link, workload, seconds=60 * minutes)
    count = len(bursts) // minutes
    tuned = [mean_delay_s(bursts[start : start + count]) for start in range(0, len(bursts), count)]
    unsettled = [index for index, burst in enumerate(bursts) if burst[2] != bursts[-1][2]]
    return {
        "defaults": fixed[0],
        "best": min(fixed),
        "worst minute": max(tuned),
        "last minute": tuned[-1],
        "settled": bursts[unsettled[-1] + 1][0] + WORKLOADS[workload][1] if unsettled else 0,
        "batch": bursts[-1][2].batch,
    }


if __name__ == "__main__":
    for link_name in sys.argv[1:2] or LINKS:
        for workload_name in sys.argv[2:] or WORKLOADS:
            figures = compare(link_name, workload_name)
            print(
                link_name,
                workload_name,
                {name: round(value, 3) for name, value in figures.items()},
                flush=True,
            )
