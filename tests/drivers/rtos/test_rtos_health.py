"""Whether a board is healthy, as an update of its firmware asks it."""

import pytest

from drivers.rtos.firmware import Firmware
from drivers.rtos.health import HealthCheck
from firmware_bridge import standard
from gateway.aio.clock import SystemClock
from tests.firmware_bridge.agent_rig import asked

pytestmark = [pytest.mark.interop, pytest.mark.long]


def test_a_board_that_starts_anew_by_itself_is_not_healthy(tmp_path):
    async def look(board, agent):
        health = HealthCheck(agent, Firmware("boiler", board, agent, SystemClock()))
        assert await health.look() == ""
        await agent.open_service(10_000)
        await standard.reset(board)
        assert await health.look() == "it started anew by itself"

    asked(look, tmp_path)
