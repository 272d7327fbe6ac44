"""Commands that wait for a conflicting one, in virtual time. Targets conflict if they share a letter."""

import asyncio

import pytest

from gateway.core.command import Command, Outcome, RejectionCause
from gateway.core.pair.late_inhibition import INHIBITION
from gateway.kit.writes.conflicts import Conflicts
from tests.aio.memory import LoopClock
from tests.support.virtual_time import now_ns, run


def new_conflicts():
    return Conflicts(
        lambda target, running: "shared" if set(target) & set(running) else None, clock=LoopClock()
    )


def enter(conflicts, target, *, waits=True):
    keys = {"id": target, "device": "d", "tag": target, "value": 1, "issuer": "test", "received_ns": 0}
    command = Command(**keys, deadline_monotonic_ns=now_ns() + 10 * 10**9)
    return asyncio.create_task(conflicts.enter(command, target, waits=waits))


def test_waiting_commands_start_in_order_and_never_together():
    async def main():
        conflicts = new_conflicts()
        assert await enter(conflicts, "a") is None
        assert await enter(conflicts, "b") is None
        both, first, second = (enter(conflicts, target) for target in ("ab", "ax", "ay"))
        await asyncio.sleep(1)
        for ended, started in [("a", [first]), ("b", [first]), ("ax", [both, first])]:
            conflicts.leave(ended)
            await asyncio.sleep(1)
            assert [task for task in (both, first, second) if task.done()] == started
        assert (await enter(conflicts, "b", waits=False)).cause is RejectionCause.BUSY
        assert (await second).outcome is Outcome.EXPIRED

    run(main())


@pytest.mark.parametrize("end", ["expired", "inhibited", "cancelled", "cancelled at its turn"])
def test_command_that_gives_up_blocks_nothing(end):
    async def main():
        conflicts = new_conflicts()
        await enter(conflicts, "a")
        INHIBITION.set(lambda _tag: "inhibited" if end == "inhibited" else "")
        waiting = enter(conflicts, "a")
        await asyncio.sleep(11 if end == "expired" else 1)
        if end == "cancelled":
            waiting.cancel()
            await asyncio.sleep(1)
        conflicts.leave("a")
        if end == "cancelled at its turn":
            waiting.cancel()
        await asyncio.wait([waiting])
        assert waiting.cancelled() if "cancelled" in end else waiting.result().outcome.is_unexecuted
        assert await enter(conflicts, "a", waits=False) is None

    run(main())
