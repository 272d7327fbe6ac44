"""What parts of a gateway hear of the cluster: in order, bounded, and told where something is missing."""

from __future__ import annotations

from pathlib import Path

from gateway.cluster import channels as module
from gateway.cluster.channels import Channel, Elected, Replicated
from gateway.cluster.wire.commands import Outcome, Put
from tests.cluster.credentials import Certificates, a_member, certificates
from tests.declared_limits import reaches
from tests.virtual_time import run

__all__ = ["certificates"]


@reaches("gateway.cluster.channels.WAITING_MAX")
def test_who_is_too_slow_loses_the_oldest_and_is_told() -> None:
    async def go() -> None:
        channel: Channel[int] = Channel("elect")
        slow, quick = channel.open(), channel.open()
        for number in range(module.WAITING_MAX + 2):
            channel.put(number)
            assert await quick.take() == number
        assert (slow.missed, quick.missed, await slow.take()) == (2, 0, 2)
        assert (channel.level().depth, channel.level().lost) == (module.WAITING_MAX - 1, 2)
        channel.close(slow)
        assert channel.level().lost == 2
        assert not await channel.until(lambda event: event == -1, timeout_s=1.0)

    run(go())


def test_a_member_tells_who_leads_and_what_was_decided(tmp_path: Path, certificates: Certificates) -> None:
    import asyncio

    async def go() -> None:
        async with a_member(tmp_path, certificates) as member:
            assert member.channels.elect.last == Elected(1, leader=1, term=1, is_us=True)
            heard = member.channels.replicate.open()
            own = member.node.members[1]
            answers: list[object] = []
            now_ns = member._clock.monotonic_ns()
            own.ask(Put(b"recipe", b"42"), answers.append, now_ns, until_ns=now_ns + 10**10)
            member.wake()
            told = await heard.take()
            assert isinstance(told, Replicated)
            assert [(one.key, one.revision, one.item and one.item.value) for one in told.changes] == [
                (b"recipe", 1, b"42")
            ]
            assert answers == [Outcome(1, count=1)]

    asyncio.run(go())
