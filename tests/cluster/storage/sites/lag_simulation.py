"""Seeded simulation of three sites with constantly changing keys. It checks liveness and the reported lag.

Each value is the number of its write, so the true lag follows from the stores alone.
"""

from __future__ import annotations

import asyncio
import itertools
import random

from gateway.cluster.wire.commands import Put
from tests.cluster.storage.sites.policies.policy_sites import make_plant
from tests.support.virtual_time import run

SITES = ["north", "south", "west"]
KEYS = (b"a/press/count", b"a/press/state")
RPO_S = 20
TOLERANCE_S = 3.0  # for recording a change and for the interval between scans
RESTART_TOLERANCE_S = 4.0  # ages are saved with a delay
RECOVERY_S = 36  # a lost request times out, and is retried
RULES = (
    {},
    {"together": "a/{name}/*"},
    {"policies": ["predictive"]},
    {"policies": ["cost"]},
    {"policies": ["auto_tune"]},
    {"together": "a/{name}/*", "policies": ["cost", "adaptive", "predictive", "auto_tune"]},
)
FAULTS = ("none", "outage", "restart in an outage", "clock set back in an outage", "only through west")
COMBINATIONS = tuple(itertools.product(RULES, FAULTS))


def now_s():
    return asyncio.get_running_loop().time()


class LagSimulation:
    """The simulation of one seed. North writes, and the laws are checked for its lag to south."""

    def __init__(self, seed):
        self.chance = random.Random(f"lag {seed}")
        rule, self.fault = COMBINATIONS[seed % len(COMBINATIONS)]
        rules = [{"match": "a/*", "at": SITES, "rpo": f"{RPO_S}s", **rule}]
        self.plant = make_plant(rules, seed=seed, lines={"fibre": {}, "line": {"price": 4}})
        self.written_s = {key: [] for key in KEYS}
        self.events = [(rule, self.fault)]
        self.true_lags_s = []

    async def write(self, key, interval_s):
        while True:
            await self.plant["north"].engine.change(Put(key, b"%d" % len(self.written_s[key])))
            self.written_s[key].append(now_s())
            await asyncio.sleep(interval_s)

    def true_lag_s(self):
        missing_s = [now_s()]
        for key, times_s in self.written_s.items():
            item = self.plant["south"].engine.store.get(key)
            missing_s += times_s[0 if item is None else int(item.value) + 1 :][:1]
        return now_s() - min(missing_s)

    async def observe(self, seconds, *, within_s=None, is_exact=False, tolerance_s=TOLERANCE_S):
        """Check the laws each second. Without acknowledgements, the reported lag is only an upper bound."""
        north = self.plant["north"]
        for _ in range(seconds):
            await asyncio.sleep(1)
            true_s = self.true_lag_s()
            self.true_lags_s.append(true_s)
            lags_s = [lag.oldest_s for lag in north.parts[0].backlogs() if lag.site == "south"]
            reported_s = max(lags_s, default=0)
            self.events.append((round(now_s()), "true", round(true_s, 1), "reported", reported_s))
            assert reported_s >= true_s - tolerance_s, "the reported lag is too small"
            if is_exact and self.fault != "only through west":
                assert reported_s <= max(self.true_lags_s[-3:]) + tolerance_s, "the reported lag is too large"
            if within_s:
                assert true_s <= within_s, "a change is postponed beyond the rpo"
            if true_s > RPO_S:
                warnings = [text for part in north.parts for text in part.warnings()]
                assert any("south is" in text and "rpo" in text for text in warnings), "no warning"

    async def inject_fault(self):
        plant, north = self.plant, self.plant["north"]
        plant.cut("north", "south")
        if self.fault == "only through west":
            await self.observe(3 * RPO_S, within_s=2 * RPO_S)
            return
        await self.observe(self.chance.randrange(3, 25))
        if self.fault == "restart in an outage":
            await north.crash()
            await asyncio.sleep(self.chance.choice((0, 2)))
            await north.start()
        elif self.fault == "clock set back in an outage":
            north.clock.off_ns -= self.chance.choice((10, 600)) * 10**9
        await self.observe(RPO_S, tolerance_s=TOLERANCE_S + RESTART_TOLERANCE_S)

    def heal(self):
        """Restore the links. North learns late of relayed changes, so only one fault lets west relay."""
        self.plant.heal()
        if self.fault != "only through west":
            self.plant.cut("west", "south")

    async def play(self):
        async with self.plant as plant:
            self.heal()
            await asyncio.sleep(3)
            intervals_s = self.chance.uniform(0.5, 0.9), self.chance.uniform(2, 9)
            writers = [asyncio.create_task(self.write(*pair)) for pair in zip(KEYS, intervals_s, strict=True)]
            try:
                await self.observe(RPO_S + self.chance.randrange(2, 12), within_s=RPO_S, is_exact=True)
                if self.fault != "none":
                    await self.inject_fault()
                    self.heal()
                    await asyncio.sleep(RECOVERY_S)
                    await self.observe(3)
                    await self.observe(RPO_S, within_s=RPO_S, is_exact=True)
            finally:
                for writer in writers:
                    writer.cancel()
            assert not [error for site in plant.sites.values() for error in site.failures]


def try_seed(seed: int) -> tuple[str, list[object]] | None:
    """Run one seed. Return the violation and the event log, or None if all laws hold."""
    simulation = LagSimulation(seed)
    try:
        run(simulation.play())
    except AssertionError as error:
        return f"seed {seed}: {error!r}", simulation.events
    return None
