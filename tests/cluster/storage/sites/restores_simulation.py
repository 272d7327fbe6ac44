"""Seeded simulation of sites that are restored from any earlier transaction, checked against a plain dict.

Programs write one after the other, and each write reaches the other sites. No restore may therefore change
what the keys hold in the end, however old the backup is and whatever the others have forgotten since.
"""

from __future__ import annotations

import json
import random
from asyncio import sleep

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.sites.agreement.routing_engine import programs_engine
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.changes_simulation import DAY_NS, SITES, rule
from tests.cluster.storage.sites.plant import LinkedSites, user_keys
from tests.support.virtual_time import run

MERGES = ("ask", "newest", "north", "fields", "set", "sum")
STEPS = 30
SETTLE_S = 45


class RestoresSimulation:
    """The simulation of one seed."""

    def __init__(self, seed):
        self.seed = seed
        self.chance = random.Random(f"restores {seed}")
        self.names = SITES[: self.chance.choice((2, 3))]
        self.merge = MERGES[seed % len(MERGES)]
        self.rules = [rule("*", self.names, both_changed=self.merge)]
        self.model = {}
        self.backups = {name: [] for name in self.names}
        self.engines = {}  # by store copy: one for each start of a site
        self.events = []

    def make_parts(self, site):
        run_id = f"{self.chance.getrandbits(32):x}"
        return [Changes(site.store, site, self.rules, clock=site.clock, run=run_id, removals_kept=0)]

    async def play(self):
        async with LinkedSites(self.seed, self.make_parts, names=self.names) as plant:
            for site in plant.sites.values():
                site.engine.on_changes = lambda changes, site=site: self.back_up(site, changes)
            for step in range(STEPS):
                site, action = plant[self.chance.choice(self.names)], self.chance.random()
                if action < 0.65:
                    await self.write(site, step)
                    await sleep(2)
                elif action < 0.85:
                    self.events.append("two days pass")
                    await sleep(70)
                    for other in plant.sites.values():
                        other.clock.off_ns += 2 * DAY_NS
                    await sleep(20)
                else:
                    await self.restore(plant, site)
                for name, other in plant.sites.items():
                    assert not other.failures, other.failures
                    assert parsed(user_keys(other)) == self.model, (name, user_keys(other), self.model)
                    assert not other.parts[0].warnings(), other.parts[0].warnings()

    def back_up(self, site, changes):
        """Keep the store after each change to a key, before its record too, and after some other changes."""
        if any(change.key >= b"\x01" for change in changes) or self.chance.random() < 0.1:
            self.backups[site.local_site].append(site.engine.store.encode())

    async def write(self, site, step):
        key = b"key %d" % self.chance.randrange(4)
        if key in self.model and self.chance.random() < 0.5:
            del self.model[key]
            operation = Delete(key)
        else:
            before = self.model.get(key)
            if self.merge == "sum":
                self.model[key] = (before or 0) + 2**step
            elif self.merge == "set":
                self.model[key] = [*(before or ())[-2:], step]
            else:
                self.model[key] = {**(before or {}), self.chance.choice("abc"): step}
            operation = Put(key, json.dumps(self.model[key]).encode())
        self.events.append((site.local_site, operation))
        if site.copy not in self.engines:
            self.engines[site.copy] = programs_engine(
                site.engine, site.copy, self.rules, site.local_site, clock=site.clock
            )
        await self.engines[site.copy].change(operation)

    async def restore(self, plant, site):
        if not (backups := self.backups[site.local_site]):
            return
        index, is_alone = self.chance.randrange(len(backups)), self.chance.random() < 0.3
        self.events.append((site.local_site, "restored", index, len(backups), is_alone))
        await site.crash()
        site.engine.store = Store.decode(backups[index])
        if is_alone:  # it starts, and restarts, without the others
            for other in site.others:
                plant.cut(site.local_site, other)
            await site.start()
            await sleep(5)
            await site.crash()
            plant.heal()
        await site.start()
        await sleep(SETTLE_S)


def parsed(keys):
    values = {key: json.loads(value) for key, value in keys.items()}
    return {key: sorted(value) if isinstance(value, list) else value for key, value in values.items()}


def try_seed(seed: int) -> str | None:
    """Run one seed. Return the violation with the events before it, or None."""
    simulation = RestoresSimulation(seed)
    try:
        run(simulation.play())
    except (GatewayError, AssertionError) as error:
        return f"seed {seed} ({simulation.merge}): {error!r} after {simulation.events}"
    return None
