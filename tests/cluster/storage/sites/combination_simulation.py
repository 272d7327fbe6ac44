"""Simulation of one combination: complete agents in virtual time, with a seeded workload and link faults.

To print the event log: `.venv/bin/python -m tests.cluster.storage.sites.combination_simulation SEED`
"""

from __future__ import annotations

import asyncio
import hashlib
import random
import sys
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any, Final
from unittest import mock

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.settings.sites import SitesSection
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agreement.routing_engine import programs_engine
from gateway.cluster.storage.sites.changes import retirement
from gateway.cluster.storage.sites.parts import AgentPorts, build_parts
from gateway.cluster.storage.sites.ports import Part
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.cache.site_caches import checked_cache
from tests.cluster.storage.sites import workload
from tests.cluster.storage.sites.combinations import (
    MATCH,
    Combination,
    Event,
    Kind,
    combination_for_seed,
    make_sites_section,
)
from tests.cluster.storage.sites.invariants import (
    Probe,
    Resolution,
    Result,
    Secret,
    Violation,
    matching_rule,
    sites_converge,
)
from tests.cluster.storage.sites.plant import LinkedSites, PlantSite
from tests.cluster.storage.sites.recording import Recorder, management_request, now_s
from tests.cluster.storage.sites.restore_command import restore_with_command
from tests.support.virtual_time import run

DAY_NS: Final = 86_400 * 10**9
FAILOVER_S: Final = 40.0  # enough for an automatic failover
SETTLE_S: Final = 300.0  # time allowed for convergence once the links are restored
PROBE_S: Final = 10.0  # time allowed for a key to replicate over healthy links


def make_agent_parts(site: PlantSite, section: SitesSection) -> Sequence[Part]:
    """Return all parts of an agent with that configuration."""
    assert site.store is not None
    objects: Any = SimpleNamespace(
        replicas=site.contents, needs=None
    )  # the parts of `ObjectStorage` that agents use
    return build_parts(AgentPorts(section, site, site.store, site.clock, objects, files=site.contents))


def _value_of(choice: Mapping[str, Any]) -> bytes | None:
    return None if choice.get("is_removed") or choice.get("value") is None else str(choice["value"]).encode()


class CombinationSimulation:
    """The simulation of one combination and seed. Run `play` in virtual time."""

    def __init__(self, combination: Combination, seed: int) -> None:
        self.combination: Final = combination
        self.chance: Final = random.Random(f"{combination} {seed}")
        self.plant: Final = LinkedSites(seed, self.parts, names=combination.sites)
        self.events: Final[list[tuple[float, str]]] = []
        self.sections: Final[dict[str, SitesSection]] = {}
        self._rule: Final = make_sites_section("north", combination.sites, [combination.rule_text()]).rules[0]
        self.recorder: Final = Recorder(self.plant, [self._rule])
        self._calls: Final[list[asyncio.Task[bool]]] = []
        self._keys: Final[list[bytes]] = []
        self._number = 0
        self._has_cache: Final = random.Random(f"cache {combination} {seed}").random() < 1 / 3
        self._engines: Final[dict[object, Engine]] = {}  # by store copy: one for each start of a site

    def _record_event(self, text: str) -> None:
        self.events.append((now_s(), text))

    def _configure(self, site: str, rules: Sequence[Mapping[str, Any]]) -> None:
        self.sections[site] = make_sites_section(site, self.combination.sites, rules)
        self.recorder.rules[site] = self.sections[site].rules

    def parts(self, site: PlantSite) -> Sequence[Part]:
        """Return the complete production agent of a site."""
        return make_agent_parts(site, self.sections[site.local_site])

    def engine(self, site: PlantSite) -> Engine:
        """Return the engine through which clients write to a site's store."""
        rules = self.sections[site.local_site].rules
        return programs_engine(
            site.engine, site.copy, rules, site.local_site, clock=site.clock, new_name=self.token
        )

    def token(self, size: int = 8) -> str:
        """Replace `secrets.token_hex`, so that the run is reproducible from its seed."""
        return self.plant.chance.randbytes(size).hex()

    async def play(self) -> None:
        """Run the simulation. Raises `Violation` if an invariant does not hold or an agent fails."""
        combination = self.combination
        is_changed = combination.event is Event.RULE_CHANGE
        rules = self._earlier_rules() if is_changed else [combination.rule_text()]
        self._record_event(f"rules: {rules}")
        for name in combination.sites:
            self._configure(name, rules)
        cache = checked_cache(self.plant[combination.place]) if self._has_cache else nullcontext()
        async with self.plant, cache:
            self.plant.choose_disks()
            await asyncio.sleep(3)
            await self._work(4)
            await self._event(self.plant[combination.place])
            await self._work(6, faults=0.3)
            await self._recover()
            await self._converge()
            await self._probe()
            await self._converge()
            await self.recorder.check()

    # Client operations

    async def _work(self, count: int, *, faults: float = 0.0) -> None:
        """Start writes and deletions at random sites, injecting a fault before each with probability
        `faults`.
        """
        chance = self.chance
        for _ in range(count):
            if chance.random() < faults:
                await self._fail()
            site = self.plant[chance.choice(("north", *self.combination.holders))]
            if not self._keys or chance.random() < 0.4:
                self._keys.append(b"data/%d" % len(self._keys))
                key = self._keys[-1]
            else:
                key = chance.choice((self._keys[-1], chance.choice(self._keys)))
            if site.is_running:
                is_deletion = site.engine.store.get(key) is not None and chance.random() < 0.3
                label = chance.choice(("", "alarm", "private"))
                call = (
                    self._call(site, workload.deleting(key)) if is_deletion else self._put(site, key, label)
                )
                self._calls.append(site.spawn(call))
            await asyncio.sleep(chance.choice((0.001, 0.03, 0.5, 1.5)))

    async def _put(self, site: PlantSite, key: bytes, label: str = "") -> bool:
        return await self._call(site, await self._writing(site, key, label, self.combination.kind))

    async def _writing(self, site: PlantSite, key: bytes, label: str, kind: Kind) -> Transaction:
        rule, item = matching_rule(self.recorder.rules[site.local_site], key), site.engine.store.get(key)
        if rule is None or rule.send_by is None or kind is Kind.FILE:  # `put --file` has no labels
            label = ""
        is_private = label == "private" or (
            rule is not None and rule.at == [site.local_site] == self._rule.at
        )
        self._number += 1
        content = workload.next_value(
            self.combination.merge if kind is Kind.KEY else "ask",
            None if item is None else item.value,
            number=self._number,
            site=site.local_site,
            is_private=is_private,
        )
        if is_private:
            markers = [*workload.markers_of(site.local_site), hashlib.sha256(content).hexdigest().encode()]
            self.recorder.history.secrets |= {
                Secret(marker, frozenset([site.local_site])) for marker in markers
            }
        return await workload.writing(site, kind, key, content, label)

    async def _call(self, site: PlantSite, operation: Transaction) -> bool:
        if site.copy not in self._engines:
            self._engines[site.copy] = self.engine(site)
        try:
            return (
                await self.recorder.write(site.local_site, self._engines[site.copy].change, operation)
            ).is_done
        except GatewayError as error:
            self._record_event(f"{site.local_site}, {operation.then[0].key!r}: {error}")
            return False

    # Faults and events

    async def _fail(self) -> None:
        plant, chance = self.plant, self.chance
        name, other = chance.sample(self.combination.sites, 2)
        fault = chance.choice(("cut", "cut", "one way", "loss", "slow", "store", "crash", "heal"))
        self._record_event(f"{fault}: {name}, {other}")
        if fault in {"cut", "one way"}:
            plant.cut(name, other, one_way=fault == "one way")
        elif fault == "loss":
            plant.loss = 0.2
        elif fault == "slow":
            plant.delay_s = 0.6
        elif fault == "store":
            plant[name].engine.loss = 0.1
        elif fault == "heal":
            plant.heal()
        elif plant[name].is_running:
            await plant[name].crash()
            await plant[name].start()

    async def _event(self, site: PlantSite) -> None:
        match self.combination.event:
            case Event.REPLACEMENT:
                await self._lose_disk(site, Store().encode(), {}, {}, since_s=0.0)
            case Event.RESTORE:
                await self._lose_disk(site, *await self._back_up(site))
            case Event.RULE_CHANGE:
                await self._change_rule(site)
            case Event.OUTAGE:
                await self._cut_off(site)

    async def _back_up(self, site: PlantSite) -> tuple[bytes, dict[bytes, bytes], dict[str, bytes], float]:
        """Copy a site's disk just after a random transaction, which may be in the middle of a write."""
        backups, record, remaining = [], site.engine.on_changes, self.chance.randrange(1, 8)

        def back_up() -> None:
            contents = site.contents
            backups.append((site.engine.store.encode(), dict(contents.chunks), dict(contents.files), now_s()))
            self._record_event(f"backup of {site.local_site}")

        def count(changes: Any) -> None:
            nonlocal remaining
            record(changes)
            remaining -= 1
            if not remaining:
                back_up()

        site.engine.on_changes = count
        await self._work(2)
        site.engine.on_changes = record
        if not backups:
            back_up()
        return backups[0]

    async def _lose_disk(
        self,
        site: PlantSite,
        store: bytes,
        chunks: dict[bytes, bytes],
        files: dict[str, bytes],
        since_s: float,
    ) -> None:
        await self._work(6, faults=0.1)
        await site.crash()
        self._record_event(f"{site.local_site} loses its disk")
        if since_s and random.Random(f"command {self.plant.seed}").random() < 0.5:
            self._record_event("it is restored with the command, without the content that other sites have")
            referenced = b"".join(
                item.value
                for name in site.others
                for key, item in self.plant[name].copy.range(DETAILS)
                if key.startswith(DETAILS) or key >= b"\x01"
            )
            chunks = {name: data for name, data in chunks.items() if name not in referenced}
            files = {name: data for name, data in files.items() if name.encode() not in referenced}
            store = restore_with_command(store)
        site.engine.store, site.contents.chunks, site.contents.files = Store.decode(store), chunks, files
        self.recorder.record_loss(site.local_site, since_s=since_s)
        if self.chance.random() < 0.5:  # otherwise it returns before a failover
            await self._go_on_without(site)
        self._record_event(f"{site.local_site} starts")
        await site.start()

    async def _cut_off(self, site: PlantSite) -> None:
        self._record_event(f"{site.local_site} is cut off")
        for other in site.others:
            self.plant.cut(site.local_site, other)
        await self._work(4)
        await self._go_on_without(site)
        for other_site in self.plant.sites.values():  # months pass, by all clocks
            other_site.clock.off_ns += 90 * DAY_NS
        await self._work(3)
        self._record_event("the lines are back")
        self.plant.heal()

    async def _go_on_without(self, site: PlantSite) -> None:
        await asyncio.sleep(FAILOVER_S)
        if (
            self._rule.lead == site.local_site
            and self._rule.take_over == "by_hand"
            and self.chance.random() < 0.7
        ):
            command = {"match": MATCH, "do": "take-over", "is_confirmed": True}
            self._record_event(
                "south takes "
                f"over: {await management_request(self.plant['south'], 'leads', command) is not None}"
            )
        await self._work(4)

    def _earlier_rules(self) -> list[dict[str, Any]]:
        """Return what the sites run before the change: no rule, one with fewer sites, or another kind."""
        combination = self.combination
        name = self.chance.choice(("no rule", "fewer sites", "later", "wait", "all_or_none", "lead"))
        if name == "no rule" or name == combination.rule:
            return []
        if name != "fewer sites":
            return [combination.rule_text(name)]
        if combination.count == 2 or len(self._rule.at) == 1:
            return [combination.rule_text("site_only")]
        return [{**combination.rule_text(), "at": list(combination.holders[:2])}]

    async def _change_rule(self, first: PlantSite) -> None:
        for name in (first.local_site, *first.others):
            await self._work(3, faults=0.1)
            await self.plant[name].crash()
            self._configure(name, [self.combination.rule_text()])
            self._record_event(f"{name} starts with the new rule")
            await self.plant[name].start()

    # Recovery and final checks

    async def _recover(self) -> None:
        self._record_event("everything works again")
        self.plant.heal()
        self.plant.delay_s = 0.02
        for site in self.plant.sites.values():
            site.engine.disk_s = 0.0
        for result in await asyncio.gather(*self._calls, return_exceptions=True):
            if isinstance(result, Exception):
                raise result

    async def _converge(self) -> None:
        """Wait until the sites converge and stay so, making the decisions that are left to an operator."""
        until_s, calm = now_s() + SETTLE_S, 0
        while calm < 2 and now_s() < until_s:
            await asyncio.sleep(3)
            for site in self.plant.sites.values():
                if site.failures:
                    raise Violation(
                        f"the agent of {site.local_site} raised {site.failures[0]!r}"
                    ) from site.failures[0]
            history = await self.recorder.read_end()
            is_busy = await self._decide() or any(sites_converge(history))
            calm = 0 if is_busy else calm + 1

    async def _decide(self) -> bool:
        """Resolve the conflicts of one site and drop stale promises. Return whether any were open."""
        is_open = False
        for site in self.plant.sites.values():
            for promise in (await management_request(site, "promises") or {}).get("promises", ()):
                is_open = True
                if site.clock.wall_ns() // 10**6 - promise["since_ms"] > 120_000:
                    self._record_event(f"{site.local_site} drops the promise {promise}")
                    await management_request(site, "promises", {"name": promise["name"], "do": "drop"})
        for site in self.plant.sites.values():
            is_decided = False
            conflicts = await management_request(site, "conflicts") or ()
            together = {"together": [conflict["key"] for conflict in conflicts]}
            for conflict in conflicts:
                if not conflict["choices"]:
                    continue
                chosen = self.chance.choice(conflict["choices"])
                choice = {"key": conflict["key"], "site": chosen["site"]}
                if await management_request(site, "conflicts", choice | together) is not None:
                    self._record_event(f"{site.local_site} resolves {choice}")
                    key, listed = conflict["key"].encode(), tuple(map(_value_of, conflict["choices"]))
                    self.recorder.history.resolved.add(key)
                    self.recorder.history.resolutions.append(Resolution(key, _value_of(chosen), listed))
                    is_decided = True
            if is_decided:
                return True
        return is_open

    async def _probe(self) -> None:
        """Make one key impossible to apply, and record whether another key still replicates."""
        writer = await self._find_writer()
        others = [name for name in self._rule.at if name != writer.local_site]
        if not others:
            return
        stuck, key, receiver = b"data/stuck", b"data/unrelated", self.plant[others[0]]
        has_lost_chunk = not self._rule.all_or_none and self.chance.random() < 0.5
        self._record_event(
            f"{stuck!r} {'loses its chunk' if has_lost_chunk else f'is locked at {receiver.local_site}'}"
        )
        chunks = dict(writer.contents.chunks)
        operation = await self._writing(writer, stuck, "", Kind.OBJECT if has_lost_chunk else Kind.KEY)
        if has_lost_chunk:
            chunks, writer.contents.chunks = writer.contents.chunks, chunks
        else:
            await receiver.engine.change(Put(guard_key(stuck), b"by the simulator"))
        calls = [writer.spawn(self._call(writer, operation))]
        await asyncio.sleep(self.chance.choice((0.001, 1)))
        calls.append(writer.spawn(self._call(writer, await self._writing(writer, key, "", Kind.KEY))))
        until_s, missing = now_s() + PROBE_S, others
        while missing and now_s() < until_s:
            await asyncio.sleep(0.5)
            missing = [name for name in others if self.recorder.read(name, key) is None]
        self.recorder.history.probes.append(Probe(key, stuck, tuple(missing), PROBE_S))
        writer.contents.chunks.update(chunks)
        if not has_lost_chunk:
            await receiver.engine.change(Delete(guard_key(stuck)))
        await asyncio.gather(*calls)

    async def _find_writer(self) -> PlantSite:
        """Return the leading site, or north, once a write there reaches all sites of the rule."""
        until_s, attempt = now_s() + SETTLE_S, 0
        kind = Kind.KEY if self._rule.all_or_none else self.combination.kind  # all_or_none may reject objects
        while now_s() < until_s:
            leads = (await management_request(self.plant["south"], "leads") or {}).get("leads")
            site, attempt = self.plant[leads[0]["site"] if leads else "north"], attempt + 1
            key = b"data/last%d" % attempt
            if await self._call(site, await self._writing(site, key, "", kind)):
                await asyncio.sleep(1)
                if all(self.recorder.read(name, key) for name in self._rule.at):
                    return site
            await asyncio.sleep(10)
        await self.recorder.check()
        raise Violation(f"no write is confirmed and arrives, {SETTLE_S:g} s after the last fault")

    def event_log(self) -> list[str]:
        """Return the chronological event log."""
        history = self.recorder.history
        lines = [*self.events, *((write.began_s, f"{write} {write.label}") for write in history.writes)]
        lines += [
            (at_s, f"    {site} stores {key!r}: {new!r:.60}")
            for site, key, _, new, at_s, _ in history.transitions
        ]
        return [f"{at_s:8.2f} {text}" for at_s, text in sorted(lines, key=lambda line: line[0])]


def play(simulation: CombinationSimulation) -> int:
    """Run a simulation and return the number of confirmed writes. Raises `Violation`."""
    # A short run has few restarts, so origins are retired at once.
    with mock.patch("secrets.token_hex", simulation.token), mock.patch.object(retirement, "ENDED_ORIGINS", 1):
        run(simulation.play())
    return sum(write.result is Result.CONFIRMED for write in simulation.recorder.history.writes)


def try_seed(seed: int) -> str | None:
    """Run one seed and return the violation, or None."""
    combination = combination_for_seed(seed)
    try:
        play(CombinationSimulation(combination, seed))
    except Exception as error:  # noqa: BLE001 - reported with its seed
        return f"seed {seed}, {combination}: {error!r}"
    return None


if __name__ == "__main__":
    shown = CombinationSimulation(combination_for_seed(int(sys.argv[1])), int(sys.argv[1]))
    try:
        play(shown)
    finally:
        print(shown.combination, *shown.event_log(), sep="\n")
