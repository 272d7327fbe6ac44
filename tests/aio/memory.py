"""An in-memory network whose connections a test can open, refuse, stall, reset and send data on."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from tests.support.virtual_time import now_ns


async def until(condition: Callable[[], bool]) -> None:
    """Poll until `condition` is true. Polling costs nothing in virtual time."""
    while not condition():  # noqa: ASYNC110 - there is no event to wait for
        await asyncio.sleep(0.01)


class LoopClock:
    """A clock with the virtual loop's monotonic time and a wall clock that tests can step."""

    def __init__(self) -> None:
        self.step_ns = 0

    def monotonic_ns(self) -> int:
        return now_ns()

    def wall_ns(self) -> int:
        return now_ns() + 1_700_000_000_000_000_000 + self.step_ns

    def is_synchronised(self) -> bool:
        return True


class Wire(asyncio.Transport):
    """The local end of a connection. `sent` holds the data written, and extra methods simulate the peer."""

    def __init__(self, protocol: asyncio.Protocol, on_data: Callable[[Wire, bytes], None]) -> None:
        super().__init__()
        self.protocol = protocol
        self.sent: list[bytes] = []
        self.is_stalled = False  # the peer is not reading
        self.is_open = True
        self.closed_by = ""
        self._on_data = on_data
        self._waiting = bytearray()
        self._high = 1 << 16
        self._low = 1 << 14
        self._is_closing = False
        self._is_paused = False
        self._unread: list[bytes] | None = None  # data received while reading is paused
        self._loop = asyncio.get_running_loop()

    # Methods called by the protocol under test

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return default

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high, self._low = high or 0, low or 0

    def get_write_buffer_size(self) -> int:
        return len(self._waiting)

    def is_closing(self) -> bool:
        return self._is_closing

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self.closed_by == "reset":  # `connection_lost` is scheduled; asyncio drops writes until then
            return
        assert not self._is_closing, "written to a closing transport"
        if self.is_stalled:
            self._waiting += data
            if len(self._waiting) > self._high and not self._is_paused:
                self._is_paused = True
                self.protocol.pause_writing()
            return
        self.sent.append(bytes(data))
        self._on_data(self, bytes(data))

    def pause_reading(self) -> None:
        self._unread = []

    def resume_reading(self) -> None:
        unread, self._unread = self._unread, None
        if unread:
            self._arrive(b"".join(unread))

    def close(self) -> None:
        self._is_closing = True
        if not self._waiting:
            self._lose(None, "close")

    def abort(self) -> None:
        self._is_closing = True
        self._lose(None, "abort")

    # Methods that simulate the peer

    def feed(self, data: bytes) -> None:
        """Deliver data as soon as the event loop runs."""
        self._loop.call_soon(self._arrive, data)

    def feed_later(self, data: bytes, delay_s: float) -> None:
        """Deliver data after a delay."""
        self._loop.call_later(delay_s, self._arrive, data)

    def unstall(self) -> None:
        """Let the peer read all buffered data."""
        self.is_stalled = False
        data, self._waiting = bytes(self._waiting), bytearray()
        if data:
            self.sent.append(data)
            self._on_data(self, data)
        if self._is_paused:
            self._is_paused = False
            self.protocol.resume_writing()
        if self._is_closing:
            self._lose(None, "close")

    def close_by_peer(self) -> None:
        """Simulate a FIN from the peer."""
        if not self.protocol.eof_received():
            self.close()

    def reset(self) -> None:
        """Simulate an RST from the peer."""
        self._is_closing = True
        self._lose(ConnectionResetError(104, "Connection reset by peer"), "reset")

    def _arrive(self, data: bytes) -> None:
        if self._unread is not None:
            self._unread.append(data)
        elif self.is_open and not self._is_closing:
            self.protocol.data_received(data)

    def _lose(self, error: Exception | None, by: str) -> None:
        if self.is_open:
            self.is_open = False
            self.closed_by = by
            self._loop.call_soon(self.protocol.connection_lost, error)


class Network:
    """A fake `create_connection`.

    It refuses if `is_listening` is false, and hangs if `is_reachable` is false.
    """

    def __init__(self, on_data: Callable[[Wire, bytes], None] = lambda _wire, _data: None) -> None:
        self.is_listening = True
        self.is_reachable = True
        self.wires: list[Wire] = []
        self.attempts_ns: list[int] = []
        self._on_data = on_data

    @property
    def wire(self) -> Wire:
        """The newest connection."""
        return self.wires[-1]

    def install(self) -> None:
        """Replace the running loop's `create_connection`."""
        asyncio.get_running_loop().create_connection = self._connect  # type: ignore[method-assign,assignment]  # replaces the loop's method

    async def _connect(
        self, factory: Callable[[], asyncio.Protocol], host: str, port: int, **_more: object
    ) -> tuple[Wire, asyncio.Protocol]:
        loop = asyncio.get_running_loop()
        self.attempts_ns.append(now_ns())
        if not self.is_reachable:
            await loop.create_future()
        if not self.is_listening:
            raise ConnectionRefusedError(111, "Connect call failed")
        protocol = factory()
        wire = Wire(protocol, self._on_data)
        self.wires.append(wire)
        connected = loop.create_future()

        def make() -> None:
            protocol.connection_made(wire)
            if not connected.done():
                connected.set_result(None)

        loop.call_soon(make)
        try:
            await connected
        except BaseException:
            wire.close()
            raise
        return wire, protocol
