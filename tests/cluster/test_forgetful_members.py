"""Whoever has forgotten what he promised takes no part: what was acknowledged stays, and people are told."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.one_process import Together

TRUSTING = ("raft", "paxos", "zab")
ALL = (*TRUSTING, "pbft")


def _lose_disk(members: Together, number: int) -> None:
    members.wipe(number)


def _put_back(members: Together, number: int) -> None:
    members.put_back(number)


def _lose_log(members: Together, number: int) -> None:
    for path in (members.home(number) / "log").iterdir():
        path.unlink()


@pytest.mark.parametrize(
    ("algorithm", "forget"),
    [
        pytest.param(algorithm, forget, marks=() if (place + way) % 3 == 0 else pytest.mark.long)
        for place, algorithm in enumerate(ALL)
        for way, forget in enumerate([_lose_disk, _put_back, _lose_log])
    ],
)
def test_what_was_acknowledged_stays_when_a_member_forgets_it(
    tmp_path: Path, algorithm: str, forget: Callable[[Together, int], None]
) -> None:
    """Written while one was away; another one forgot it; who is left must not decide without the third."""

    async def go() -> None:
        async with Together(tmp_path, algorithm) as members:
            members.start()
            leader = await members.led()
            away, forgetful, *_ = (number for number in members.numbers if number != leader)
            await members.stop(forgetful)
            members.copy(forgetful)
            members.start(forgetful)
            await members.led()
            await members.put(forgetful, "early", "1")
            await members.stop(away)
            await members.put(forgetful, "precious", "42")
            await members.stop(forgetful)
            forget(members, forgetful)
            await members.stop(leader)
            members.start(away, forgetful)
            await members.until(lambda: members.running[forgetful].failure, "it is told")
            failure = members.running[forgetful].failure
            assert failure.endswith("To take part again")
            members.start(leader)
            await members.stop(forgetful)
            await members.led()
            assert await members.get(away, "precious") == "42"

    asyncio.run(go())


def test_two_that_lost_their_disks_do_not_begin_anew_beside_the_third(tmp_path: Path) -> None:
    async def go() -> None:
        async with Together(tmp_path) as members:
            members.start()
            leader = await members.led()
            await members.put(leader, "precious", "42")
            lost = [number for number in members.numbers if number != leader]
            await members.stop(*members.numbers)
            for number in lost:
                members.wipe(number)
            members.start(*lost)
            await asyncio.sleep(0.2)
            members.start(leader)
            for number in lost:
                await members.until(lambda number=number: members.running[number].failure, "it is told")
            held = members.running[leader].node.members[1]
            assert not members.running[leader].failure
            assert held.strategy.audit().last > 1, "what the third has is still there"

    asyncio.run(go())


@pytest.mark.long
def test_a_copy_waits_for_who_alone_can_know_that_it_is_old(tmp_path: Path) -> None:
    """Copied and written after the third was away: only the one that is down now remembers."""

    async def go() -> None:
        async with Together(tmp_path) as members:
            members.start()
            leader = await members.led()
            away, forgetful = (number for number in members.numbers if number != leader)
            await members.stop(away)
            await members.stop(forgetful)
            members.copy(forgetful)
            members.start(forgetful)
            await members.put(leader, "precious", "42")
            await members.stop(forgetful, leader)
            members.put_back(forgetful)
            members.start(away, forgetful)
            patient = members.running[forgetful]
            await members.until(lambda: patient.admission.awaited == (leader,), "it waits for one only")
            await members.until(lambda: "was copied or put back" in patient.absence, "it says so")
            members.start(leader)
            await members.until(lambda: patient.failure, "it is told")
            assert await members.get(away, "precious") == "42"

    asyncio.run(go())


@pytest.mark.long
@pytest.mark.parametrize("algorithm", ["paxos", "zab", "raft", "pbft"])
def test_all_start_again_with_copies_of_what_they_had(tmp_path: Path, algorithm: str) -> None:
    """Moved to larger disks: nobody has forgotten anything."""

    async def go() -> None:
        async with Together(tmp_path, algorithm) as members:
            members.start()
            await members.put(await members.led(), "precious", "42")
            await members.stop(*members.numbers)
            for number in members.numbers:
                members.copy(number)
                members.put_back(number)
            members.start()
            assert await members.get(await members.led(), "precious") == "42"

    asyncio.run(go())


def test_a_number_of_somebody_else_is_not_taken_again(tmp_path: Path) -> None:
    async def go() -> None:
        async with Together(tmp_path) as members:
            members.start()
            leader = await members.led()
            removed = next(number for number in members.numbers if number != leader)
            await members.remove(removed)
            await members.until(lambda: members.running[removed].failure, "it is told")
            assert (
                members.running[removed].failure
                == f"member {removed} was taken out of the cluster. Taken out"
            )
            await members.stop(removed)
            members.start(removed)  # as it was
            await members.until(lambda: members.running[removed].failure, "it is told again")
            await members.stop(removed)
            members.wipe(removed)
            members.start(removed, is_joining=True)
            await members.until(lambda: members.running[removed].failure, "the number was used")
            assert "has forgotten what it promised" in members.running[removed].failure

    asyncio.run(go())


@pytest.mark.long
@pytest.mark.parametrize("writes", [0, 3], ids=["a new copy", "an old copy"])
def test_of_two_that_run_as_the_same_member_one_is_refused(tmp_path: Path, writes: int) -> None:
    """A copy that lacks a record is refused by who heard of it, and waits. Else the first one must end."""

    async def go() -> None:
        async with Together(tmp_path) as members:
            members.start()
            leader = await members.led()
            twin = next(number for number in members.numbers if number != leader)
            members.copy(twin)
            for number in range(writes):
                await members.put(twin, "key", str(number))
            first, second = [members.running[number] for number in (twin, members.start_twin(twin))]

            def is_second_refused() -> bool:
                return "has forgotten" in f"{second.failure}{second.peers.refusals()}"

            await members.until(lambda: first.failure or is_second_refused(), "one of them is told")
            assert not (first.failure and second.failure)
            if writes:
                assert is_second_refused()
                await members.put(twin, "key", "the first one goes on")

    asyncio.run(go())
