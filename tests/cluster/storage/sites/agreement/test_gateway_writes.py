"""`gateway cluster put` at a member whose site agrees on the key with others."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from types import SimpleNamespace

from gateway.cluster.embedded.agent_writes import AgentWrite
from gateway.cluster.requests import Refusal
from gateway.cluster.watchers import Watchers
from gateway.cluster.wire.commands import Outcome, Put
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.test_both_or_neither import plant_of
from tests.cluster.storage.sites.plant import held
from tests.virtual_time import run


class GatewayMember:
    """A member of a site's cluster, as the gateway has it."""

    def __init__(self, site) -> None:
        self.store = site.engine.store
        self.watchers = Watchers()
        self._site = site
        self._tasks = set()

    def ask(self, operation, answered, _now_ns, *, until_ns) -> None:
        assert until_ns

        async def change():
            try:
                answered(await self._site.engine.change(operation))
            except GatewayError as error:
                answered(Refusal(str(error)))

        task = asyncio.create_task(change())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(0.05)
            self.watchers.tell(self.store, self._site.clock.monotonic_ns(), str)

    async def put(self, key, value):
        answer = asyncio.get_running_loop().create_future()
        AgentWrite(
            self,
            self.watchers,
            Put(key, value),
            answer.set_result,
            clock=self._site.clock,
            wake=SimpleNamespace,
        ).begin()
        return await answer


def test_a_key_is_put_at_all_sites_or_refused() -> None:
    async def main() -> None:
        async with plant_of() as plant:
            north, south, _ = plant.sites.values()
            member = GatewayMember(north)
            running = asyncio.create_task(member.run())
            outcome = await member.put(b"released/1", b"a")
            assert isinstance(outcome, Outcome)
            assert outcome.is_done
            assert not outcome.error
            await asyncio.sleep(1)
            assert held(south) == held(north) == {b"released/1": b"a"}
            plant.cut("north", "south")
            assert "south does not answer" in (await member.put(b"released/1", b"b")).error
            await north.crash()
            refused = await member.put(b"released/1", b"c")
            assert "no member speaks for this site now" in refused.error
            await north.start()
            plant.heal()
            await asyncio.sleep(60)
            assert held(south) == held(north) == {b"released/1": b"a"}
            left = [key for key, _ in north.copy.range(b"\x00sites/wr", b"\x00sites/ws")]
            assert not left, "questions and answers are taken away"
            running.cancel()
            with suppress(asyncio.CancelledError):
                await running

    run(main())
