"""Pagination of lists that do not fit in one message."""

import asyncio

from firmware_bridge.agent_client import AgentClient

PAGES = {
    0: {"heaps": [["main", 9, 8, 7, 6]], "pools": [], "next": 1},
    1: {"heaps": [["fast", 5, 4, 3, None]], "pools": [["messages", 64, 10, 3, 1]]},
}


class BoardWithManyHeaps:
    async def request(self, _group, _command, body):
        return PAGES[body["from"]]


def test_heaps_and_pools_are_collected_from_all_pages():
    agent = AgentClient(BoardWithManyHeaps())
    assert [heap.name for heap in asyncio.run(agent.heaps())] == ["main", "fast"]
    assert [pool.name for pool in asyncio.run(agent.pools())] == ["messages"]
