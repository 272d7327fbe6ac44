"""A copy of a member from any earlier moment, beside the original or in its place, loses no write.

Each seed chooses the algorithm, the member and the moment. `GATEWAY_COPY_SEEDS=FIRST:END` selects others.
"""

from __future__ import annotations

import asyncio
import os
import random

import pytest

from gateway.cluster.membership.duplicates import ACTIVE_NS, Duplicates
from gateway.cluster.wire.frames import VERSION, Hello
from gateway.cluster.wire.runs import Run
from tests.cluster.in_process_cluster import InProcessCluster

SEEDS = range(*map(int, os.environ.get("GATEWAY_COPY_SEEDS", "0:4").split(":")))


async def start_beside_the_original(members, number):
    original, others = members.running[number], set(members.numbers) - {number}
    await members.until(
        lambda: all(number in members.running[other].health.conditions._reports for other in others),
        "the original has reported",
    )
    copy = members.running[members.start_twin(number)]
    await members.until(
        lambda: original.failure or copy.failure or copy.peers.rejections().keys() == others,
        "one instance is rejected",
    )
    assert not original.failure


@pytest.mark.integration
@pytest.mark.parametrize("seed", SEEDS)
def test_copy_displaces_no_running_member_and_loses_no_write(tmp_path, seed) -> None:
    chance, written = random.Random(f"copies {seed}"), []

    async def write(members, at, count):
        for _ in range(count):
            await members.put(at, key := f"key {len(written)}", "1")
            written.append(key)

    async def go() -> None:
        async with InProcessCluster(tmp_path, chance.choice(("raft", "paxos", "zab"))) as members:
            members.start()
            await members.wait_for_leader()
            number, healthy, _ = chance.sample(members.numbers, 3)
            await write(members, number, chance.randrange(1, 5))
            await asyncio.sleep(chance.choice((0, 0.3)))
            members.copy(number)
            await write(members, number, seed // 2 % 2 * chance.randrange(1, 5))
            if seed % 2:
                await members.stop(number)
                members.restore_copy(number)
                members.start(number)
                copy = members.running[number]
                await members.until(lambda: copy.failure or not copy.memory.is_provisional, "it is checked")
            else:
                await start_beside_the_original(members, number)
            await write(members, healthy if seed % 2 else number, 2)
            assert [await members.get(healthy, key) for key in written] == ["1"] * len(written)

    asyncio.run(go())


def test_restart_waits_only_while_the_earlier_run_is_connected_and_reports() -> None:
    earlier, later = (Hello(VERSION, "plant", 2, 1, runs=(Run(run, run, 0),)) for run in (1, 2))
    duplicates = Duplicates()
    duplicates.on_report(earlier, 0)
    assert duplicates.has_rival(later, 1)
    assert not duplicates.has_rival(earlier, 1)
    assert not duplicates.has_rival(later, ACTIVE_NS)
    duplicates.on_closed(earlier)
    assert not duplicates.has_rival(later, 1)
