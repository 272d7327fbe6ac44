"""The agent in a Linux process, whose interrupts are signals."""

import asyncio

import pytest

from tests.firmware_bridge.agent_board import KEY
from tests.firmware_bridge.agent_rig import client
from tests.firmware_bridge.scenarios import until
from tests.firmware_bridge.updatable_board import OLD, System, UpdatableBoard

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("system", [System.LINUX, pytest.param(System.FREERTOS, marks=pytest.mark.long)])
def test_interrupt_is_counted_and_masked_for_a_lease(tmp_path, system):
    async def mask(port):
        async with client(port) as (_, agent):
            [pulse] = await until(agent.interrupts, lambda listed: listed[0].count > 3)
            assert (pulse.name, pulse.is_masked) == ("pulse", False)
            await agent.control("mask", pulse.number, for_ms=600_000)
            [masked] = await agent.interrupts()
            await asyncio.sleep(0.2)
            assert await agent.interrupts() == [masked]
            assert masked.is_masked
            await agent.control("mask", pulse.number, for_ms=100)
            [pulse] = await until(agent.interrupts, lambda listed: listed[0].count > masked.count)
            assert not pulse.is_masked

    with UpdatableBoard(system, tmp_path, KEY) as board:
        assert board.running_version() == OLD
        asyncio.run(mask(board.port))
