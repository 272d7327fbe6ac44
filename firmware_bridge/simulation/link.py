"""An in-process link to a simulated board, which responds to each message that is written."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from firmware_bridge.simulation.board import SimulatedBoard
from gateway.aio.transport.datagrams import DatagramTransport
from gateway.aio.transport.pump import Pump
from gateway.core.clock import Clock


class SimulatedOpener:
    """An `Opener` for a simulated board. The board's clock starts with the first request."""

    address: Final = "a simulated board"
    waiting_for: Final = "simulated board"

    def __init__(self, board: SimulatedBoard, clock: Clock) -> None:
        self._board: Final = board
        self._clock: Final = clock
        self._started_ns: int | None = None

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Connect a new pump to the simulated board and return it."""
        pump = new_pump()
        pump.connection_made(_Transport(pump, self._respond))
        return pump

    def release(self) -> None:
        """Do nothing, because no resources are held."""

    def _respond(self, request: bytes) -> bytes | None:
        now_ns = self._clock.monotonic_ns()
        if self._started_ns is None:
            self._started_ns = now_ns
        return self._board.handle(request, (now_ns - self._started_ns) // 1000)


class _Transport(DatagramTransport):
    """A datagram transport like `UdpTransport`, but without a socket."""

    def __init__(self, protocol: asyncio.Protocol, respond: Callable[[bytes], bytes | None]) -> None:
        super().__init__()
        self._protocol: Final = protocol
        self._respond: Final = respond

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Pass a request to the board, and deliver its response in the next event loop iteration."""
        response = None if self._is_closing else self._respond(bytes(data))
        if response is not None:
            asyncio.get_running_loop().call_soon(self._deliver, response)

    def close(self) -> None:
        """Close the transport and schedule `connection_lost`."""
        if not self._is_closing:
            self._is_closing = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    def abort(self) -> None:
        """Close the transport; the same as `close`."""
        self.close()

    def _deliver(self, response: bytes) -> None:
        if not self._is_closing:
            self._protocol.data_received(response)
