"""Real members are watched while they are killed, and every write is seen once and in order.

Other clients keep requesting changes without reading them, which blocks neither writes nor the watcher.
"""

from __future__ import annotations

import asyncio
from contextlib import aclosing, closing, suppress
from pathlib import Path

import pytest

from gateway.cluster.client import ClusterClient
from gateway.cluster.incoming import member_dns_name
from gateway.cluster.wire.changes import Follow, end_of
from gateway.cluster.wire.frames import VERSION, Asks, ClientHello, ClientRequest, encode_frame
from tests.cluster.members import NAME, Members
from tests.cluster.pbft_members import PbftMembers
from tests.support.seeds import sample
from tests.system.process import no_tracebacks

pytestmark = [pytest.mark.kills, pytest.mark.timeout(120)]
PREFIX = b"recipe/"
SEEN = 100  # writes before each fault and after the last


@pytest.mark.parametrize("algorithm", sample(["raft", "pbft", "paxos", "zab"], every=4))
def test_watch_continues_on_another_member_when_its_member_is_killed(tmp_path: Path, algorithm: str) -> None:
    times = {"heartbeat": "100ms", "election": "2s"}
    members = (
        PbftMembers(tmp_path) if algorithm == "pbft" else Members(tmp_path, algorithm=algorithm, **times)
    )
    try:
        members.start_all()
        written, seen = asyncio.run(watch(members))
    finally:
        members.stop()
    assert len(written) >= 2 * SEEN
    assert seen == written
    no_tracebacks(members.gateways.values())


async def request_without_reading(members: Members, number: int) -> None:
    """Request the full history 30 times every 10 ms without reading, until disconnected or cancelled."""
    address, name = members.addresses[number], member_dns_name(NAME, number)
    _, writer = await asyncio.open_connection(
        address.host, address.port, ssl=members.tls(), server_hostname=name, limit=1
    )
    follow = Follow(PREFIX, end_of(PREFIX), 0)
    with closing(writer), suppress(OSError):
        writer.write(encode_frame(ClientHello(VERSION, NAME)))
        while not writer.is_closing():
            writer.write(encode_frame(Asks(tuple(ClientRequest(number, follow) for number in range(30)))))
            await asyncio.sleep(0.01)


async def watch(members: Members) -> tuple[list[tuple[int, bytes]], list[tuple[int, bytes]]]:
    """Return the (revision, value) pairs that were written and those that were seen."""
    written: list[tuple[int, bytes]] = []
    seen: list[tuple[int, bytes]] = []
    is_over = False

    async def write(client: ClusterClient) -> None:
        while not is_over:
            value = b"%d" % len(written)
            written.append((await client.put(PREFIX + value[-1:], value), value))

    async with members.client() as writer, members.client() as watcher:
        updates = watcher.watch(PREFIX, end_of(PREFIX), from_revision=1)
        async with aclosing(updates), asyncio.TaskGroup() as group:
            deaf = [group.create_task(request_without_reading(members, number)) for number in members.numbers]
            writing = group.create_task(write(writer))
            killed = 0
            async for update in updates:
                seen += [
                    (update.revision, change.item.value)
                    for change in update.changes
                    if change.item is not None
                ]
                if not killed and len(seen) >= SEEN:
                    (active_watch,) = watcher._watches
                    killed = active_watch._order[0]
                    members.gateways[killed].kill()
                    before = len(seen)
                if killed and len(seen) >= before + SEEN:
                    is_over = True
                if writing.done() and update.revision >= written[-1][0]:
                    break
            for task in deaf:
                task.cancel()
        assert active_watch._order[0] != killed
    return written, seen
