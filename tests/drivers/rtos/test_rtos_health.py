"""The health check that a firmware update runs on a board."""

import pytest

from drivers.rtos.firmware import Firmware
from drivers.rtos.health import HealthCheck
from firmware_bridge import standard
from gateway.aio.clock import SystemClock
from tests.firmware_bridge.agent_rig import run_with_agent

pytestmark = pytest.mark.interop


def test_board_that_restarts_unexpectedly_is_unhealthy(tmp_path):
    async def check(board, agent):
        health = HealthCheck(agent, Firmware("boiler", board, agent, SystemClock()))
        assert await health.check() == ""
        await agent.open_service(10_000)
        await standard.reset(board)
        assert await health.check() == "it restarted unexpectedly"

    run_with_agent(check, tmp_path)
