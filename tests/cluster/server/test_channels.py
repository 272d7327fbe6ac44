"""Cluster events for subscribers inside a gateway: ordered, bounded, and with a count of missed events."""

from __future__ import annotations

from pathlib import Path

from gateway.cluster.server import channels as module
from gateway.cluster.server.channels import Channel, Elected, Replicated
from gateway.cluster.wire.commands import Outcome, Put
from tests.cluster.credentials import Certificates, certificates, running_member
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

__all__ = ["certificates"]


@reaches("gateway.cluster.server.channels.WAITING_MAX")
def test_slow_subscriber_loses_the_oldest_events_and_is_notified() -> None:
    async def go() -> None:
        channel: Channel[int] = Channel("elect")
        slow, quick = channel.open(), channel.open()
        for number in range(module.WAITING_MAX + 2):
            channel.put(number)
            assert await quick.next_event() == number
        assert (slow.missed, quick.missed, await slow.next_event()) == (2, 0, 2)
        assert (channel.level().depth, channel.level().lost) == (module.WAITING_MAX - 1, 2)
        channel.close(slow)
        assert channel.level().lost == 2
        assert not await channel.until(lambda event: event == -1, timeout_s=1.0)

    run(go())


def test_member_publishes_elections_and_committed_changes(tmp_path: Path, certificates: Certificates) -> None:
    import asyncio

    async def go() -> None:
        async with running_member(tmp_path, certificates) as member:
            assert member.channels.elect.last == Elected(1, leader=1, term=1, is_us=True)
            subscription = member.channels.replicate.open()
            group_member = member.node.members[1]
            responses: list[object] = []
            now_ns = member._clock.monotonic_ns()
            group_member.submit(Put(b"recipe", b"42"), responses.append, now_ns, until_ns=now_ns + 10**10)
            member.wake()
            event = await subscription.next_event()
            assert isinstance(event, Replicated)
            assert [
                (change.key, change.revision, change.item and change.item.value) for change in event.changes
            ] == [(b"recipe", 1, b"42")]
            assert responses == [Outcome(1, count=1)]

    asyncio.run(go())
