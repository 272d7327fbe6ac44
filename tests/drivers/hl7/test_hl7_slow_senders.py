"""Slow senders do not delay the large messages of others, and memory stays bounded."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from drivers.hl7.config import Hl7Source
from drivers.hl7.receiver import Hl7Receiver
from gateway.aio.server.read_ahead import ReadAheadBudget
from tests.drivers.hl7.input_rig import Line, Store, large, until
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout

MIB = 1 << 20


@asynccontextmanager
async def running_source() -> AsyncIterator[tuple[Hl7Receiver, Callable[[], Line]]]:
    """Run a source with a budget of 1 MiB and 6 MB of extra memory."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("drivers.hl7.receiver.READ_AHEAD_BYTES_MAX", MIB)
        patch.setattr("drivers.hl7.receiver.SLOW_BYTES_MAX", 6_000_000)
        patch.setattr("drivers.hl7.receiver.POLL_INTERVAL_S", 0.005)
        keys = {"driver": "hl7", "listen": "127.0.0.1:0", "message_max": "3MB"}
        receiver, store = Hl7Receiver(Hl7Source.model_validate(keys)), Store()
        store.is_running.set()
        try:
            async with asyncio.timeout(scaled_timeout(5)), asyncio.TaskGroup() as tasks:
                running = tasks.create_task(receiver.run(store))
                yield receiver, lambda: Line(receiver, store, tasks)
                running.cancel()
        finally:
            receiver.close()


@pytest.mark.parametrize("sent_bytes", [[300_000], [2 * MIB], [MIB, MIB, MIB]])
def test_a_large_message_overtakes_slow_senders(sent_bytes: list[int]) -> None:
    async def work() -> None:
        async with running_source() as (receiver, connect):
            data, slow = large(0, 2 * MIB), [connect() for _ in sent_bytes]
            for line, size in zip(slow, sent_bytes, strict=True):
                await line.send(data[:size])
            fast = connect()
            await fast.send(large(1, 2 * MIB))
            await until(fast.acknowledged_ids)
            assert not receiver.last_error
            for line, size in zip(slow, sent_bytes, strict=True):
                await line.send(data[size:])
                await until(line.acknowledged_ids)

    asyncio.run(work())


@reaches("drivers.hl7.receiver.SLOW_BYTES_MAX")
def test_the_source_reports_when_slow_senders_fill_its_memory() -> None:
    async def work() -> None:
        async with running_source() as (receiver, connect):
            data, slow, last = large(0, 2 * MIB), [connect() for _ in range(3)], connect()
            for line in slow:
                await line.send(data[: 2 * MIB])
            sending = asyncio.create_task(last.send(data))
            await until(lambda: "slow senders" in receiver.last_error)
            assert receiver.read_ahead.held_bytes < 7 * MIB
            assert not last.is_read
            await slow[0].send(data[2 * MIB :])
            await sending
            await until(lambda: last.acknowledged_ids() and not receiver.last_error)

    asyncio.run(work())


def test_a_message_that_waits_for_storage_does_not_share_its_exemption() -> None:
    budget, first, second = ReadAheadBudget(10, 100), lambda: None, lambda: None
    for holder in (first, second):
        budget.hold(holder, 10, is_complete=False)
    budget.review()
    assert not budget.may_read(second)
    budget.review()
    assert budget.may_read(second)
    budget.hold(first, 10, is_complete=True)
    budget.review()
    assert not budget.may_read(second)
