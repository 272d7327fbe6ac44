"""A TCP proxy between the gateway and a simulator, for simulating network failures."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final, TypeAlias

from driver_conformance.packet_loss import PacketLoss
from driver_conformance.slow_line import SlowLine

HOST: Final = "127.0.0.1"

Handler: TypeAlias = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


async def listen(stack: AsyncExitStack, handle: Handler) -> int:
    """Serve TCP connections on the loopback interface until `stack` closes, and return the port.

    A connection is closed when `handle` returns or the peer disconnects.
    """
    tasks: set[asyncio.Task[None]] = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await handle(reader, writer)
        except (ConnectionError, asyncio.IncompleteReadError):
            pass  # the peer disconnected
        finally:
            writer.close()

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tasks.add(asyncio.create_task(serve(reader, writer)))

    async def close() -> None:
        server.close()
        await asyncio.sleep(0)  # a task that has not started yet would not close its connection
        for task in tasks:
            task.cancel()
        for result in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result

    server = await asyncio.start_server(accept, HOST, 0)
    stack.push_async_callback(close)
    port: int = server.sockets[0].getsockname()[1]
    return port


class Cable:
    """A TCP proxy that forwards connections from `port` to the simulator's port, and can
    stall or cut them.
    """

    def __init__(self, target_port: int) -> None:
        self.port = 0
        self.line: SlowLine | None = None  # delays the data to the simulator
        self._target_port: Final = target_port
        self._is_cut = False
        self._forwarding: Final = asyncio.Event()
        self._forwarding.set()
        self._responding: Final = asyncio.Event()
        self._responding.set()
        self._writers: Final[set[asyncio.StreamWriter]] = set()
        self._on_request: Callable[[], None] = lambda: None

    @classmethod
    async def forward_to(cls, target_port: int, stack: AsyncExitStack) -> Cable:
        """Return a cable that forwards to `target_port` until `stack` closes."""
        cable = cls(target_port)
        cable.port = await listen(stack, cable._forward)
        return cable

    def stall(self) -> None:
        """Hold back all data, and keep the connections open."""
        self._forwarding.clear()
        self._responding.clear()

    def hold_responses(self) -> None:
        """Hold back only the data from the simulator."""
        self._responding.clear()

    def cut(self) -> None:
        """Close all connections, and close new ones immediately."""
        self._is_cut = True
        for writer in self._writers:
            writer.close()

    @asynccontextmanager
    async def losing_packets(self, after: int = 0) -> AsyncIterator[None]:
        """Let `after` requests pass, and then lose what the gateway sends on its open connections.

        New connections work. Leaving the context waits for the packets that the gateway's kernel repeats.
        """
        losses: list[PacketLoss] = []
        requests = itertools.count()

        def lose_if_due() -> None:
            if next(requests) == after:
                open_ends = (writer for writer in self._writers if not writer.is_closing())
                losses.extend(
                    PacketLoss(end) for end in open_ends if end.get_extra_info("sockname")[1] == self.port
                )

        lose_if_due()
        self._on_request = lose_if_due
        try:
            yield
        finally:
            self._on_request = lambda: None
            for loss in losses:
                loss.end()
        for loss in losses:
            await loss.wait_for_repeats()

    def repair(self) -> None:
        """Resume forwarding after `stall`, `hold_responses` or `cut`."""
        self._is_cut = False
        self._forwarding.set()
        self._responding.set()

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._is_cut:
            return
        target_reader, target_writer = await asyncio.open_connection(HOST, self._target_port)
        self._writers.update((writer, target_writer))
        try:
            await asyncio.gather(
                self._copy(reader, target_writer, self._forwarding),
                self._copy(target_reader, writer, self._responding),
            )
        finally:
            self._writers.difference_update((writer, target_writer))
            target_writer.close()

    async def _copy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, gate: asyncio.Event
    ) -> None:
        try:
            while data := await reader.read(1 << 16):
                if gate is self._forwarding:
                    self._on_request()
                await gate.wait()
                if self.line is not None and gate is self._forwarding:
                    await self.line.carry()
                if writer.is_closing():
                    break
                writer.write(data)
        except ConnectionError:
            pass  # the other end is closed below
        finally:
            writer.close()
