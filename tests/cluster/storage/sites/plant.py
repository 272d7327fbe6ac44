"""Seeded in-memory sites, with links that delay, drop or cut messages and stores that lose responses.

    from tests.support.virtual_time import run

    async def main():
        async with LinkedSites(seed, make_parts) as plant:
            await plant["north"].engine.change(Put(b"recipes/1", b"a"))
            plant.cut("north", "south")

`make_parts(site)` returns the production parts of a site's agent. The site serves as their `SiteLines`, and
provides `store` and `clock`.
"""

from __future__ import annotations

import asyncio
import math
import random
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Collection, Coroutine, Sequence
from contextlib import aclosing, suppress
from typing import Any, Self

import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer, WriteIdentity
from gateway.cluster.storage.sites.agent import election_operations
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.ports import (
    AGENT,
    LinkMetrics,
    Part,
    SiteRejectedError,
    SiteRequest,
    SiteUnreachableError,
    Urgency,
)
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put, Transaction
from gateway.cluster.wire.watch import Update
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.contents import Contents
from tests.cluster.storage.store_engine import StoreEngine

WALL_NS = 1_800_000_000 * 10**9  # true wall-clock time at the start of virtual time
STALLS_ONE_IN = 20
STALL = 20
DISKS_S = (0.0, 0.005, 0.05, 0.2)  # write latencies: none, then from an SSD to a worn card


class SiteClock:
    """A site's clock. `drift` is its relative rate error, and `off_ns` its wall-clock offset."""

    def __init__(self) -> None:
        self.drift = 0.0
        self.off_ns = 0
        self.is_right = True

    def monotonic_ns(self) -> int:
        return round(asyncio.get_running_loop().time() * 1e9 * (1 + self.drift))

    def wall_ns(self) -> int:
        return WALL_NS + self.off_ns + self.monotonic_ns()

    def is_synchronised(self) -> bool:
        return self.is_right


class LossyEngine(StoreEngine):
    """An engine that loses requests or responses with probability `loss`, and is slow if `disk_s` is set."""

    word_s = 15.0  # rare heartbeats make the mostly idle runs faster

    def __init__(self, chance: random.Random) -> None:
        super().__init__()
        self.chance = chance
        self.loss = 0.0
        self.disk_s = 0.0  # typical write latency; one write in `STALLS_ONE_IN` takes `STALL` times as long

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        if not self.disk_s:
            return await self._change(operation, identity)
        writing = asyncio.ensure_future(self._change_slowly(operation, identity))
        writing.add_done_callback(lambda done: done.cancelled() or done.exception())
        await asyncio.wait([writing])  # the write continues even if the caller is cancelled
        return writing.result()

    async def _change_slowly(self, operation: Operation, identity: WriteIdentity | None) -> Outcome:
        store = self.store
        await self._simulate_disk_delay()
        if store is not self.store:
            raise NoAnswer("the store was restored meanwhile", may_have_happened=False)
        outcome = await self._change(operation, identity)
        await self._simulate_disk_delay()  # watches may report the write before its response arrives
        return outcome

    async def _change(self, operation: Operation, identity: WriteIdentity | None) -> Outcome:
        if self.chance.random() < self.loss:
            if self.chance.random() < 0.5:
                await super().change(operation, identity)
            raise NoAnswer("lost by the seed", may_have_happened=True)
        return await super().change(operation, identity)

    async def confirm(self) -> int:
        revision = await super().confirm()
        await self._simulate_disk_delay()
        return revision

    async def watch(self, first: bytes, end: bytes, **options: Any) -> AsyncGenerator[Update, None]:
        async with aclosing(super().watch(first, end, **options)) as updates:
            async for update in updates:
                if update.changes and self.disk_s and self.chance.random() < 0.2:
                    await self._simulate_disk_delay()
                yield update

    async def _simulate_disk_delay(self) -> None:
        if self.disk_s:
            stall = STALL if self.chance.randrange(STALLS_ONE_IN) == 0 else 1
            await asyncio.sleep(self.disk_s * self.chance.random() * stall)


class PlantSite:
    """One simulated site, which also implements `SiteLines`."""

    def __init__(self, plant: LinkedSites, name: str) -> None:
        self.plant = plant
        self.local_site = name
        self.engine = LossyEngine(plant.chance)
        self.contents = Contents()
        self.clock = SiteClock()
        self.copy = StoreCopy(self.engine)
        self.store: AgentStore | None = None
        self.parts: Sequence[Part] = ()
        self.failures: list[BaseException] = []  # exceptions from parts, which should never raise
        self._tasks: list[asyncio.Task[Any]] = []
        self._starts = 0
        self.carried = Counter[str]()

    @property
    def others(self) -> Collection[str]:
        return tuple(name for name in self.plant.sites if name != self.local_site)

    @property
    def is_running(self) -> bool:
        return bool(self._tasks)

    def is_reachable(self, site: str) -> bool:
        return self.plant.is_link_up(self.local_site, site) and self.plant[site].is_running

    def down_s(self, site: str) -> float:
        return math.inf if self.plant.knows_outages and not self.is_reachable(site) else 0.0

    def traffic(self) -> dict[tuple[str, str], int]:
        """Return the bytes of the messages since this agent started, except for those that were lost."""
        return {(site, "line"): size for site, size in self.carried.items()}

    def metrics(self, site: str) -> LinkMetrics | None:
        """Return the link measurements; see `SiteLines.metrics`."""
        if not self.is_reachable(site):
            return None
        ahead_s = (self.plant[site].clock.wall_ns() - self.clock.wall_ns()) / 1e9
        return LinkMetrics(line="line", round_trip_s=2 * self.plant.delay_s, clock_ahead_s=ahead_s)

    async def start(self) -> None:
        """Start a new agent on the existing store."""
        self.parts = ()  # the previous agent's parts must not respond meanwhile
        self.carried.clear()
        self.copy = StoreCopy(self.engine)
        self._tasks = [asyncio.create_task(self.copy.run(), name=f"copy of {self.local_site}")]
        self._starts += 1
        election = election_operations(self.local_site.encode(), f"term {self._starts}", self.clock)
        while True:
            with suppress(NoAnswer):
                await self.engine.change(Transaction((), election))
                break
        await self.copy.catch_up()
        agent = self.copy.get(AGENT)
        assert agent is not None
        self.store = AgentStore(self.engine, self.copy, term=agent.changed)
        self.parts = self.plant.make_parts(self)
        self._tasks += [asyncio.create_task(self._run(part)) for part in self.parts]

    async def _run(self, part: Part) -> None:
        try:
            await part.run()
        except Exception as error:
            self.failures.append(error)
            raise

    def spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Run a client call in the agent's process, so that a crash cancels it."""
        self._tasks.append(asyncio.create_task(work))
        return self._tasks[-1]

    async def crash(self) -> None:
        """End the agent immediately, keeping the store."""
        tasks, self._tasks = self._tasks, []
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def request(
        self, site: str, request: SiteRequest, *, urgency: Urgency = Urgency.NORMAL, within_s: float = 30.0
    ) -> Any:
        """Send a request to another site; see `SiteLines.request`."""
        plant, data = self.plant, msgspec.msgpack.encode(request)
        try:
            async with asyncio.timeout(within_s):
                await plant.travel(self.local_site, site)
                self._carry(site, data)
                response = await plant[site].handle_request(
                    self.local_site, msgspec.msgpack.decode(data, type=type(request))
                )
                data = msgspec.msgpack.encode(response)
                await plant.travel(site, self.local_site)
                self._carry(site, data)
                return msgspec.msgpack.decode(data, type=request.answer)
        except TimeoutError:
            raise SiteUnreachableError(
                f"no response from {site} within {within_s:g} s", may_have_happened=True
            ) from None

    def _carry(self, site: str, data: bytes) -> None:
        self.carried[site] += len(data)
        self.plant[site].carried[self.local_site] += len(data)

    async def handle_request(self, sender: str, request: SiteRequest) -> Any:
        """Handle a request from another site, to completion even if the sender stops waiting."""
        for part in self.parts if self.is_running else ():
            if handler := part.handlers.get(type(request)):
                task = asyncio.ensure_future(handler(sender, request))
                self._tasks.append(task)
                task.add_done_callback(lambda done: done.cancelled() or done.exception())
                await asyncio.wait([task])
                if task.cancelled():
                    break  # the site crashed meanwhile
                try:
                    return task.result()
                except NoAnswer as error:
                    raise SiteUnreachableError(str(error), may_have_happened=True) from error
                except GatewayError as error:
                    raise SiteRejectedError(str(error)) from error
        await asyncio.sleep(3600)  # never respond
        raise AssertionError("the request had a timeout of more than an hour")


class LinkedSites:
    """Simulated sites and the links between them."""

    def __init__(
        self,
        seed: int,
        make_parts: Callable[[Any], Sequence[Part]],
        *,
        names: Sequence[str] = ("north", "south", "west"),
    ) -> None:
        self.seed = seed
        self.chance = random.Random(seed)
        self.make_parts = make_parts
        self.delay_s = 0.02
        self.loss = 0.0
        self._cut: set[tuple[str, str]] = set()
        # Otherwise a coordinator finds them only through its timeouts. Campaigns need both cases.
        self.knows_outages = seed % 3 == 1
        self.sites: dict[str, PlantSite] = {}
        for name in names:
            self.sites[name] = PlantSite(self, name)

    def __getitem__(self, name: str) -> PlantSite:
        return self.sites[name]

    async def __aenter__(self) -> Self:
        for site in self.sites.values():
            await site.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        for site in self.sites.values():
            await site.crash()

    def choose_disks(self) -> None:
        """Give each site a seeded disk latency. By default, stores respond instantly."""
        chance = random.Random(f"disks {self.seed}")
        for site in self.sites.values():
            site.engine.disk_s = chance.choice(DISKS_S)

    def cut(self, sender: str, to: str, *, one_way: bool = False) -> None:
        """Drop all messages between two sites, or only those from `sender` with `one_way`."""
        self._cut |= {(sender, to)} if one_way else {(sender, to), (to, sender)}

    def heal(self) -> None:
        """Restore all links and stop all simulated loss."""
        self._cut.clear()
        self.loss = 0.0
        for site in self.sites.values():
            site.engine.loss = 0.0

    def is_link_up(self, sender: str, to: str) -> bool:
        return (sender, to) not in self._cut

    async def travel(self, sender: str, to: str) -> None:
        """Wait for a message's transit time, or for an hour if the message is lost."""
        await asyncio.sleep(self.delay_s * (0.5 + self.chance.random()))
        if not self.is_link_up(sender, to) or self.chance.random() < self.loss:
            await asyncio.sleep(3600)


def user_keys(site: PlantSite) -> dict[bytes, bytes]:
    """Return the user-visible keys and values of a site."""
    return {key: item.value for key, item in site.copy.range(b"\x01")}


__all__ = ["Delete", "LinkedSites", "PlantSite", "Put", "user_keys"]
