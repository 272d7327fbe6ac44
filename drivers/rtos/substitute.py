"""`fallback: simulated`: substitute values for a board that does not respond. Their quality is never good."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from drivers.rtos.address import Address
from drivers.rtos.figures import Figure, FigureReader
from drivers.rtos.firmware import Firmware
from drivers.rtos.points import BoardPoints
from drivers.rtos.simulated_board import build_board
from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import Board
from firmware_bridge.simulation.link import SimulatedOpener
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.quality import is_good

if TYPE_CHECKING:
    from drivers.rtos.link_plan import LinkPlan


class Substitute:
    """A simulated stand-in for one board. `keep` must be running for as long as it may be read."""

    def __init__(self, parts: LinkPlan, clock: Clock) -> None:
        self._board: Final = Board("simulated", SimulatedOpener(build_board(parts), clock), clock=clock)
        agent = AgentClient(self._board)
        firmware = Firmware(parts.board_name, self._board, agent, clock)
        points = BoardPoints(agent, clock)
        self._reader: Final = FigureReader(self._board, agent, firmware, points, lambda: "no update")
        self._is_open: Final = asyncio.Event()

    async def keep(self) -> None:
        """Keep the simulated board connected until cancelled."""
        await self._board.keep(up=self._is_open.set)

    async def read(self, addresses: Sequence[Address]) -> list[Figure]:
        """Return a simulated figure for each address, with good quality replaced by
        `uncertain/substituted`.
        """
        await self._is_open.wait()
        return [
            figure._replace(quality=q.UNCERTAIN | q.SUBSTITUTED) if is_good(figure.quality) else figure
            for figure in await self._reader.read(addresses)
        ]
