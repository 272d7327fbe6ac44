"""One member acts as the agent of its site, and another takes over when it stops."""

from __future__ import annotations

import asyncio

from gateway.cluster.origin_markers import MARKERS
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.sites.agent import Agent
from gateway.cluster.storage.sites.agent_store import NotAgentError
from gateway.cluster.storage.sites.ports import AGENT
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Put
from tests.cluster.storage.sites.plant import SiteClock
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.virtual_time import run


def test_another_member_takes_over_as_agent() -> None:
    async def main() -> None:
        engine, agents, stores = StoreEngine(), [], {}

        def member(name):
            copy = StoreCopy(engine)

            async def speak(store):
                agents.append(name)
                stores[name] = store
                await store.change([Put(b"by", name.encode())])
                await asyncio.sleep(1e6)

            agent = Agent(engine, copy, member=name, clock=SiteClock(), run_as_agent=speak)
            return agent, [asyncio.create_task(copy.run()), asyncio.create_task(agent.run())]

        first, tasks = member("1")
        await asyncio.sleep(1)
        second, others = member("2")
        await asyncio.sleep(60)
        assert agents == ["1"]
        assert first.is_active
        assert second.active_member == "1"
        assert not second.is_active
        tasks[1].cancel()  # after a clean stop, the other member takes over immediately
        await asyncio.sleep(3)
        assert agents == ["1", "2"]
        assert engine.store.get(b"by").value == b"2"
        markers = engine.store.range(MARKERS, end_of(MARKERS), limit=9)
        assert max(item.created for _, item in markers) == engine.store.get(AGENT).changed
        try:
            await stores["1"].change([Put(b"by", b"1")])
        except NotAgentError:
            pass
        else:
            raise AssertionError("an old agent changed the store")
        assert engine.store.get(b"by").value == b"2"
        for task in (tasks[0], *others):
            task.cancel()

    run(main())
