"""The agent on an emulated Cortex-M3, alongside tasks that miss deadlines and block each other."""

import asyncio

import pytest

from firmware_bridge.board import BoardRejectedError
from tests.firmware_bridge.emulated_board import agent_size, build, client, missed_deadlines, running_board

pytestmark = [pytest.mark.interop, pytest.mark.long]


def test_timing_problems_are_reported_and_controls_expire(tmp_path):
    async def inspect(port):
        async with client(port) as agent:
            tasks = await agent.tasks()
            assert [task.name for task in tasks] == ["mix", "answer", "radio", "record", "idle"]
            assert all(0 < task.stack_free_bytes < task.stack_bytes for task in tasks)

            kinds, cursor = set(), 0
            while not kinds >= {"priority inversion", "deadline missed"}:
                events, cursor, *_ = await agent.events(cursor)
                kinds |= {event.kind for event in events}
            (job,) = await agent.jobs()
            (lock,) = await agent.locks()
            assert job.missed
            assert lock.inversions
            assert lock.longest_wait_us > 1000

            async def pulses():
                return next(
                    interrupt.count for interrupt in await agent.interrupts() if interrupt.name == "timer"
                )

            before = await pulses()
            while await pulses() == before:
                pass
            await agent.control("mask", 8, for_ms=1500)
            still = await pulses()
            await asyncio.sleep(0.2)
            assert await pulses() == still
            while await pulses() == still:
                pass  # until the lease expires
            with pytest.raises(BoardRejectedError, match="access denied"):
                await agent.control("mask", 0, for_ms=1000)
            with pytest.raises(BoardRejectedError, match="access denied"):
                await agent.control("suspend", 1, for_ms=1000)
            await agent.set_point(1, 900)
            assert {value.number: value.value for value in (await agent.values(0)).values}[1] == 900

    with running_board(build(tmp_path)) as port:
        asyncio.run(inspect(port))


def test_requests_cause_no_missed_deadlines(tmp_path):
    """The board's clock is driven by its instruction count, so the load on this machine has no effect."""
    assert asyncio.run(missed_deadlines(tmp_path)) == (0, 0)


def test_agent_fits_its_flash_and_ram_budget(tmp_path):
    size = agent_size(tmp_path)
    assert size.flash_over_a_network <= 10 * 1024
    assert size.flash_on_a_serial_port <= 10 * 1024
    assert size.memory <= 4 * 1024
