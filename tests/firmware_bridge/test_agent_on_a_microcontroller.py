"""The agent on an emulated Cortex-M3, alongside tasks that miss deadlines and block each other."""

import asyncio

import pytest

from firmware_bridge.board import BoardRejectedError
from tests.firmware_bridge.emulated_board import (
    agent_size,
    build,
    build_with_freertos,
    client,
    missed_deadlines,
    running_board,
)
from tests.firmware_bridge.scenarios import until

pytestmark = [pytest.mark.interop, pytest.mark.long]


def test_timing_problems_are_reported_and_points_are_written(tmp_path):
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
            with pytest.raises(BoardRejectedError, match="access denied"):
                await agent.control("suspend", 1, for_ms=1000)
            await agent.set_point(1, 900)
            assert {value.number: value.value for value in (await agent.values(0)).values}[1] == 900

    with running_board(build(tmp_path)) as port:
        asyncio.run(inspect(port))


@pytest.mark.parametrize("build_firmware", [build, build_with_freertos], ids=["own kernel", "FreeRTOS"])
def test_interrupts_are_counted_timed_and_masked_for_a_lease(tmp_path, build_firmware):
    """The timer's handler takes 50 µs of the board's clock, and also counts its runs in the first point."""

    async def counted_by_firmware(agent):
        return next(point.value for point in (await agent.values(0)).values if point.number == 0)

    async def mask(port):
        async with client(port) as agent:
            uart, timer = await until(agent.interrupts, lambda listed: listed[1].count > 20)
            assert [(entry.name, entry.number) for entry in (uart, timer)] == [("uart", 0), ("timer", 8)]
            assert uart.count > 0
            assert 50 <= timer.longest_us < 1000
            with pytest.raises(BoardRejectedError, match="access denied"):
                await agent.control("mask", uart.number, for_ms=1000)
            await agent.control("mask", timer.number, for_ms=600_000)
            _, masked = await agent.interrupts()
            await until(lambda: counted_by_firmware(agent), lambda count: count == masked.count)
            await asyncio.sleep(0.2)
            assert masked.is_masked
            assert (await agent.interrupts())[1] == masked
            await agent.control("mask", timer.number, for_ms=300)
            return masked.count

    async def await_lease_end(port, masked_count):
        async with client(port) as agent:
            _, timer = await until(agent.interrupts, lambda listed: listed[1].count > masked_count)
            assert not timer.is_masked

    with running_board(build_firmware(tmp_path), "-icount", "shift=5,sleep=on") as port:
        asyncio.run(await_lease_end(port, asyncio.run(mask(port))))


def test_requests_cause_no_missed_deadlines(tmp_path):
    """The board's clock is driven by its instruction count, so the load on this machine has no effect."""
    assert asyncio.run(missed_deadlines(tmp_path)) == (0, 0)


def test_agent_fits_its_flash_and_ram_budget(tmp_path):
    size = agent_size(tmp_path)
    assert size.flash_over_a_network <= 10 * 1024
    assert size.flash_on_a_serial_port <= 10 * 1024
    assert size.flash_for_interrupts <= 512
    assert size.flash_for_updates <= 3 * 1024
    assert size.memory <= 4 * 1024
