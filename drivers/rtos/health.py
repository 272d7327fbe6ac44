"""The health check for new firmware: the board must keep running, have free stack space and meet its
deadlines.
"""

from __future__ import annotations

from typing import Final

from drivers.rtos.firmware import Firmware
from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import BoardRejectedError
from firmware_bridge.interface import TooManyTasksError


class HealthCheck:
    """Checks the health of a board during a single boot."""

    def __init__(self, agent: AgentClient, firmware: Firmware) -> None:
        self._agent: Final = agent
        self._firmware: Final = firmware
        self._start = ""
        self._missed: dict[str, int] = {}  # missed deadlines per job at the first check

    async def check(self) -> str:
        """Return the health problem, or an empty string if there is none.

        Raises `LinkError` if the board does not respond.
        """
        if not self._start:
            self._firmware.invalidate()
        await self._firmware.detect()
        if self._firmware.has_agent:
            start = (await self._agent.about()).nonce
            if self._start and start != self._start:
                return "it restarted unexpectedly"
            self._start = start
            for job in await self._agent.jobs():
                if job.missed > self._missed.setdefault(job.name, job.missed):
                    return f"{job.name} missed its deadline"
        self._start = self._start or "seen"
        try:
            tasks = await self._firmware.tasks()
        except (BoardRejectedError, TooManyTasksError):  # the firmware cannot list its tasks
            return ""
        full = [task.name for task in tasks if task.stack_free_bytes == 0]
        return f"the stack of {full[0]} is full" if full else ""
