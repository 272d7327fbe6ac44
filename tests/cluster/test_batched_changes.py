"""Each change in a batched frame has its own outcome and is retried individually."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

from gateway.aio.clock import SystemClock
from gateway.cluster.client import ClusterClient, NoAnswer
from gateway.cluster.wire.commands import Outcome, Put
from gateway.cluster.wire.frames import ClientRequest, Reply
from gateway.core.errors import GatewayError


class Link:
    """A fake link that returns the next scripted reply for each request's key."""

    def __init__(self, answers: dict[bytes, list[Reply]]) -> None:
        self.answers, self.asked = answers, list[tuple[ClientRequest, ...]]()
        self.leader, self.is_lost = 0, False
        self.pump = SimpleNamespace(drop=lambda _reason: None)

    async def request_many(self, requests: Any) -> list[Reply]:
        built = tuple(build(number) for number, build in enumerate(requests))
        self.asked.append(built)
        return [self.answers[request.what.key].pop(0) for request in built]

    async def ask(self, build: Any) -> Reply:
        return (await self.request_many([build]))[0]


def test_unanswered_change_is_retried_with_the_same_serial() -> None:
    rejected, unknown = Reply(0, Outcome(0, error="no")), Reply(0, None, "it broke", is_unknown=True)
    link = Link({b"a": [Reply(0, Outcome(7))], b"b": [unknown, Reply(0, Outcome(8))], b"c": [rejected],
                 b"d": [unknown, *[Reply(0, None, "no leader")] * 1000]})  # fmt: skip

    async def connect(_member: int) -> Any:
        return link

    async def run() -> None:
        client = ClusterClient("site", {}, clock=SystemClock(), patience_s=0.3, connect=connect)
        client._order = [1]
        changes = [(Put(key, b""), 5, serial, 0) for serial, key in enumerate((b"a", b"b", b"c", b"d"), 1)]
        first, second, third, fourth = await client.change_each_as(changes)
        assert (first, second) == (Outcome(7), Outcome(8))
        assert isinstance(third, GatewayError)
        assert str(third) == "no"
        assert isinstance(fourth, NoAnswer)
        assert fourth.may_have_happened
        serials = [(request.session, request.serial) for requests in link.asked for request in requests]
        assert serials[:4] == [(5, 1), (5, 2), (5, 3), (5, 4)]
        assert set(serials[4:]) == {(5, 2), (5, 4)}

    asyncio.run(run())
