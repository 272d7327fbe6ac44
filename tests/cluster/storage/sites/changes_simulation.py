"""Seeded simulation of three sites with failing links, clocks, agents and stores, checked by invariants.

.venv/bin/python -m tests.cluster.storage.sites.changes_simulation 1000 [FIRST]
"""

from __future__ import annotations

import asyncio
import json
import random
from functools import cache, partial
from unittest import mock

from gateway.cluster.keyvalue.evicted_copies import NEEDLESS, WANTED
from gateway.cluster.keyvalue.guards import guard_of_prefix
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.origin_markers import WriterOrigin
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.changes import retirement
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.storage.sites.ports import Sending
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.plant import LinkedSites
from tests.cluster.storage.sites.recording import Recorder, now_s
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.virtual_time import run

DAY_NS = 86_400 * 10**9
SITES = ("north", "south", "west")
SITES_BY_PREFIX = {
    b"ask/": SITES,
    b"newest/": SITES,
    b"south/": SITES,
    b"fields/": SITES,
    b"set/": SITES,
    b"sum/": SITES,
    b"pair/": ("north", "south"),
    b"urgent/": ("north", "west"),
    b"home/": ("north",),
    b"spare/": SITES,
}
SPARE = b"spare/"  # only north has to keep its copy
MERGE_BY_PREFIX = {b"pair/": "ask", b"urgent/": "ask", b"home/": "ask", SPARE: "ask"}


def rule(match, at=SITES, **other):
    return SiteRule(match=match, at=list(at), **other)


@cache
def rules():
    site_rules = []
    for prefix, at in SITES_BY_PREFIX.items():
        name = prefix.decode()
        priority = {"urgent/": "urgent", "set/": "bulk"}.get(name, "normal")
        merge = MERGE_BY_PREFIX.get(prefix, name[:-1])
        always_at = ["north"] if prefix == SPARE else []
        site_rules.append(rule(f"{name}*", at, both_changed=merge, priority=priority, always_at=always_at))
    return site_rules


class SmallBatches:
    """A send policy with batches of one change, which atomic groups must exceed."""

    def sending(self, _backlog):
        return Sending(batch=1)

    def sent(self, _backlog, **_):
        """Ignore the result."""


def make_parts(site):
    name = f"{site.local_site}-{site.plant.chance.random()}"
    send_policy = SmallBatches() if site.plant.seed % 2 else None
    removals_kept = 0 if site.plant.seed % 3 else 10_000
    return [
        Changes(
            site.store,
            site,
            rules(),
            clock=site.clock,
            run=name,
            send_policy=send_policy,
            removals_kept=removals_kept,
        )
    ]


def is_copy_dropped(site):
    return site.engine.store.get(guard_of_prefix(SPARE)) is not None


class Violation(AssertionError):
    """An invariant does not hold."""


class ChangesSimulation:
    """The simulation of one seed."""

    def __init__(self, seed, *, steps=40):
        self.chance = random.Random(f"changes {seed}")
        self.seed = seed
        self.steps = steps
        self.writes = 0
        self.replaced = {}  # by key: the values that each written value replaced
        self.loose = set()  # keys whose writes a restored site may have lost
        self.additions = {}  # by key: the amount, site and time of each
        self.backups = {}
        self.origins = {}  # by store copy: one for each start of a site
        self.audited = {}
        self.events = []

    def record_event(self, *event):
        self.events.append((round(asyncio.get_running_loop().time(), 2), *event))

    async def play(self):
        async with LinkedSites(self.seed, make_parts) as plant:
            self.plant = plant
            plant.choose_disks()
            self.recorder = Recorder(plant, rules())
            for _ in range(self.steps):
                await asyncio.sleep(self.chance.choice((0, 0.01, 0.3, 3, 20)))
                if self.chance.random() < 0.65:
                    await self.write()
                else:
                    await self.fail()
                self.audit()
            await self.recover()
            await self.converge("before anybody decides")
            self.check_nothing_lost()
            self.check_sums()
            await self.decide()
            await self.converge("after all was decided", is_equal=True)
            await self.recorder.check()

    # Client operations

    async def write(self):
        site = self.plant[self.chance.choice(SITES)]
        allowed = [prefix for prefix, at in SITES_BY_PREFIX.items() if site.local_site in at]
        prefix = self.chance.choice([*allowed, SPARE])
        if prefix == SPARE and is_copy_dropped(site):
            await self.mark_spare_copy(site, WANTED)
            return
        if prefix == b"pair/":
            await self.write_pair(site)
            return
        key = prefix + str(self.chance.randrange(2)).encode()
        item = site.engine.store.get(key)
        before = None if item is None else item.value
        self.writes += 1
        new = self.value(prefix, key, before)
        operation = Delete(key) if new is None else Put(key, new)
        check = Check(key, revision=0 if item is None else item.changed)
        try:
            outcome = await self.change(site, Transaction((check,), (operation,)))
        except GatewayError:
            if prefix == SPARE and is_copy_dropped(site):  # the copy was dropped just now
                return
            raise
        if outcome.is_done:
            self.record_event(site.local_site, "writes", key, new, "over", before)
            self.replaced.setdefault(key, {}).setdefault(new or f"removed {self.writes}", set()).add(before)
            if prefix == b"sum/":
                step = json.loads(new) - json.loads(before or b"0")
                self.additions.setdefault(key, []).append((step, site.local_site, now_s()))

    async def change(self, site, transaction):
        """Write immediately, without simulated loss, and record the write."""
        origin = self.origins.setdefault(site.copy, WriterOrigin(f"p{len(self.origins)}"))
        keys = [change.key for change in transaction.then]
        read_range = partial(site.engine.store.range, limit=10**6)
        for put in origin.prepare(keys, site.engine.store.get, read_range, site.clock.wall_ns() // 10**6):
            await StoreEngine.change(site.engine, put)
        return await self.recorder.write(
            site.local_site, partial(StoreEngine.change, site.engine), transaction
        )

    async def mark_spare_copy(self, site, marker):
        """Mark the spare copy as wanted, as a client would, or as needless, as the policy would."""
        await StoreEngine.change(site.engine, Put(marker + SPARE, b""))
        self.record_event(site.local_site, marker)

    def value(self, prefix, key, before):
        number = self.writes
        if prefix == b"sum/":
            return str(json.loads(before or b"0") + 2**number).encode()
        if before is not None and self.chance.random() < 0.2:
            return None
        if prefix == b"set/":
            current = json.loads(before or b"[]")
            return json.dumps([*current[-3:], number]).encode()
        if prefix == b"fields/":
            current = json.loads(before or b"{}")
            return json.dumps({**current, self.chance.choice("abc"): number}).encode()
        return b"%s %d" % (key, number)

    async def write_pair(self, site):
        self.writes += 1
        value, name = b"%d" % self.writes, self.chance.choice((b"1", b"2"))
        keys = (b"pair/a" + name, b"pair/b" + name)
        is_removal = self.chance.random() < 0.2
        operations = [Delete(key) if is_removal else Put(key, value) for key in keys]
        await self.change(site, Transaction((), tuple(operations)))
        self.record_event(site.local_site, "writes", keys, None if is_removal else value)

    # Faults

    async def fail(self):
        plant, chance = self.plant, self.chance
        site = plant[chance.choice(SITES)]
        fault = chance.choice(
            (
                "cut",
                "cut",
                "one way",
                "heal",
                "heal",
                "loss",
                "store",
                "crash",
                "away",
                "clock",
                "jump",
                "backup",
                "restore",
                "needless",
                "needless",
                "needless",
            )
        )
        self.record_event(site.local_site, fault)
        if fault in {"cut", "one way"}:
            plant.cut(*chance.sample(SITES, 2), one_way=fault == "one way")
        elif fault == "heal":
            plant.heal()
        elif fault == "needless":
            await self.mark_spare_copy(site, NEEDLESS)
        elif fault == "loss":
            plant.loss = chance.choice((0.1, 0.4))
        elif fault == "store":
            site.engine.loss = chance.choice((0.1, 0.5))
        elif fault == "crash":
            await site.crash()
            await asyncio.sleep(chance.choice((0, 5)))
            await site.start()
        elif fault == "away":  # for months, by all clocks
            await site.crash()
            for other in plant.sites.values():
                other.clock.off_ns += 90 * DAY_NS
            await asyncio.sleep(5)
            await site.start()
        elif fault == "jump":
            site.clock.off_ns += chance.choice((-600, 600)) * 10**9
        elif fault == "clock":
            site.clock.drift = chance.uniform(-1e-4, 1e-4)
            site.clock.off_ns += chance.randrange(-(10**9), 10**9)
        elif fault == "backup":
            self.backups[site.local_site] = (
                site.engine.store.encode(),
                {key: set(values) for key, values in self.replaced.items()},
                now_s(),
            )
        elif site.local_site in self.backups:
            await site.crash()
            data, backed_up, since_s = self.backups[site.local_site]
            self.loose |= {
                key for key, values in self.replaced.items() if set(values) != backed_up.get(key, set())
            }
            if site.local_site == "north":  # it may have had the only copy
                self.loose |= {key for key in self.replaced if key.startswith(SPARE)}
            site.engine.store = Store.decode(data)
            self.recorder.record_loss(site.local_site, since_s=since_s)
            self.audited.pop(site.local_site, None)
            await site.start()

    async def recover(self):
        self.plant.heal()
        for site in self.plant.sites.values():
            site.clock.drift = 0.0
            if not site.is_running:
                await site.start()
            await self.mark_spare_copy(site, WANTED)

    # Invariants

    def audit(self):
        """Check every revision of every store since the previous check."""
        for site in self.plant.sites.values():
            store = site.engine.store
            changes = store.changes_after(self.audited.get(site.local_site, store.oldest - 1))
            assert changes is not None
            self.audited[site.local_site] = store.revision
            for change in changes:
                for prefix, at in SITES_BY_PREFIX.items():
                    if change.key.startswith(prefix) and site.local_site not in at:
                        raise Violation(f"{change.key} is at {site.local_site}")
            revisions = {change.revision for change in changes if change.key.startswith(b"pair/")}
            for revision in revisions:
                now = [
                    change.key
                    for change in changes
                    if change.revision == revision and change.key.startswith(b"pair/")
                ]
                if len(now) % 2:
                    raise Violation(f"{now} changed alone at {site.local_site}")

    def user_keys(self, site):
        return {key: item.value for key, item in site.engine.store.range(b"\x01", b"", limit=1000)}

    def differences(self):
        contents = {name: self.user_keys(site) for name, site in self.plant.sites.items()}
        differing = []
        for prefix, at in SITES_BY_PREFIX.items():
            keys = sorted({key for name in at for key in contents[name] if key.startswith(prefix)})
            differing += [
                (key, {name: contents[name].get(key) for name in at})
                for key in keys
                if len({contents[name].get(key) for name in at}) > 1
            ]
        return differing

    def open_conflicts(self):
        return {key for site in self.plant.sites.values() for key in site.parts[0]._keeper.table.conflicts}

    async def converge(self, phase, *, is_equal=False):
        """Wait until all sites converge."""
        for _ in range(60):
            await asyncio.sleep(10)
            for site in self.plant.sites.values():
                if site.failures:
                    raise Violation(f"{site.local_site}: {site.failures[0]!r}") from site.failures[0]
            self.audit()
            waiting = set() if is_equal else self.open_conflicts()
            differences = [difference for difference in self.differences() if difference[0] not in waiting]
            differences += [site.local_site for site in self.plant.sites.values() if is_copy_dropped(site)]
            if not differences and not (is_equal and self.open_conflicts()):
                return
        raise Violation(f"{phase}: {differences or self.open_conflicts()}")

    def check_sums(self):
        """Check that each addition, a distinct power of two, counts once unless its disk was lost."""
        for key, additions in self.additions.items():
            total = json.loads(self.user_keys(self.plant["north"]).get(key, b"0"))
            is_lost = self.recorder.history.is_lost
            expected = sum(step for step, site, at_s in additions if total & step or not is_lost(site, at_s))
            if total != expected:
                raise Violation(f"{key} is {total}, and not {expected}")

    def check_nothing_lost(self):
        """Check that every value that was not knowingly replaced is still stored at some site."""
        for key, written in self.replaced.items():
            if key in self.loose:
                continue
            prefix = key[: key.index(b"/") + 1]
            if MERGE_BY_PREFIX.get(prefix, prefix[:-1].decode()) != "ask":
                continue
            overwritten = {old for olds in written.values() for old in olds}
            for value in written:
                if isinstance(value, str) or value in overwritten:
                    continue
                if not any(self.user_keys(site).get(key) == value for site in self.plant.sites.values()):
                    raise Violation(f"{value} of {key} is lost: {self.differences()}")

    async def decide(self):
        for site in self.plant.sites.values():
            handler = site.parts[0].operator_handlers["conflicts"]
            conflicts = json.loads((await handler("GET", b"", "test")).body)
            keys = [conflict["key"] for conflict in conflicts]
            for conflict in conflicts:
                choices = conflict["choices"] or [
                    choice for field in conflict["fields"] for choice in (field["winner"], *field["losers"])
                ]
                if not choices:
                    raise Violation(f"{site.local_site} has a stuck key: {conflict}")
                choice = self.chance.choice(choices)["site"]
                body = json.dumps({"key": conflict["key"], "site": choice, "together": keys}).encode()
                response = await handler("POST", body, "test")
                self.record_event("decided", conflict["key"], choice, response.fault)
            await asyncio.sleep(30)


def try_seed(seed: int) -> tuple[str, list[object]] | None:
    """Run one seed. Return the violation and the event log, or None if all invariants hold."""
    simulation = ChangesSimulation(seed)
    try:
        with mock.patch.object(retirement, "ENDED_ORIGINS", 1):  # a short run has few restarts
            run(simulation.play())
    except (Violation, GatewayError, AssertionError) as error:
        return f"seed {seed}: {error!r}", simulation.events
    return None
