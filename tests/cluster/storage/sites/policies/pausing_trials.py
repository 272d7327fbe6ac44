"""Measure the bytes saved and the stale reads of the policies that pause a copy, on the real site agents.

`python -m tests.cluster.storage.sites.policies.pausing_trials [POLICY]` prints the table.
"""

from __future__ import annotations

import asyncio
import random
import sys
from datetime import datetime, timedelta

from gateway.cluster.replication.advice import Advice
from gateway.cluster.storage.paused_copies import PausedCopies
from gateway.cluster.storage.sites.policies import UseHere
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError
from gateway.features.forecasts.forecast import forecast
from tests.cluster.storage.sites.monitored_sites import TWO
from tests.cluster.storage.sites.policies.policy_sites import make_plant
from tests.support.virtual_time import run

KEYS = [b"a/%d" % number for number in range(5)]
VALUE_BYTES = 2000
STEP_S = 1800
RUN_S = 14  # the agents run for this part of each step; the clocks skip the rest


async def built_in_analyst(request):
    result = forecast(request.values, 1, day=24)
    if result is None:
        raise GatewayError("too few values")
    return Advice(value=result.value, confidence=result.confidence)


def trial(policies, *, days=14, weekdays=5):
    """Return the bytes sent, the number of reads, and the day of each stale read, counted from a Monday.

    North rewrites all keys every 30 minutes. South reads one as often, from 06:00 to 14:00 on `weekdays`.
    """
    plant = make_plant([{"match": "a/*", "at": TWO, "policies": policies}], analyst=built_in_analyst)
    del plant.sites["west"]
    north, south = plant.sites.values()
    chance, stale_days = random.Random(1), []

    async def main():
        reads = skipped_s = 0
        monday = datetime(2027, 1, 18).astimezone() + timedelta(minutes=1)
        for site in (north, south):
            site.clock.monotonic_ns = lambda: round((asyncio.get_running_loop().time() + skipped_s) * 1e9)
            site.clock.off_ns = round(monday.timestamp() * 1e9) - site.clock.wall_ns()
        async with plant:
            for step in range(days * 86_400 // STEP_S):
                day, hour = divmod(step * STEP_S // 3600, 24)
                await asyncio.sleep(RUN_S - 3)
                for key in KEYS:
                    await north.engine.change(Put(key, chance.randbytes(VALUE_BYTES)))
                await asyncio.sleep(3)
                if 6 <= hour < 14 and day % 7 < weekdays:
                    key, reads = chance.choice(KEYS), reads + 1
                    item = south.copy.get(key)
                    if item is None or item.value != north.copy.get(key).value:
                        assert PausedCopies(south.copy).rules().covering(key), "a stale read has no mark"
                        stale_days.append(day)
                    await south.request("north", UseHere({"a/*": VALUE_BYTES}, {}, {}))
                skipped_s += STEP_S - RUN_S
            return north.parts[1].delivered_bytes.total(), reads, stale_days

    return run(main())


if __name__ == "__main__":
    always, _, _ = baseline = trial([])
    print("always copying", baseline)
    for policy in sys.argv[1:] or ("adaptive", "predictive", "analyst"):
        size, count, stale = trial([policy])
        print(
            f"{policy}: {1 - size / always:.0%} saved, {len(stale)} of {count} reads stale, on days {stale}"
        )
