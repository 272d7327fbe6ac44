"""The TCP connection to a controller, which carries one request at a time."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from typing import Final, cast

from drivers.logix.wire.frames import format_frame
from drivers.logix.wire.session import Session
from gateway.aio.environment import current_environment
from gateway.aio.transport.device_socket import GIVEN_UP, Attempt, DeviceSocket
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.pump import CLOSED_BY_PEER, Receiver, Traffic
from gateway.core.clock import Clock
from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.core.frames import FrameLog
from gateway.kit.line_queue import LineQueue

_FRAME_BYTES_MAX: Final = 24 + 0xFFFF


class Monitor:
    """The request queue, the counters and the frame log of a link, over all its connections."""

    def __init__(
        self,
        clock: Clock | None = None,
        traffic: Traffic | None = None,
        *,
        counts: Counter[str] | None = None,
        line: LineQueue | None = None,
    ) -> None:
        self.clock: Final = clock or current_environment().clock
        self.traffic: Final = traffic or Traffic()
        self.counts: Final = Counter[str]() if counts is None else counts
        self.line: Final = line or LineQueue("the connection", self.clock)
        self.frames: Final = FrameLog(format_frame)


class Transport(Receiver):
    """Sends one request at a time. A timeout or an invalid response closes the connection."""

    def __init__(self, timeout_s: float, monitor: Monitor) -> None:
        self.session: Final = Session()
        self.closed: Final = asyncio.Event()
        self.reason = ""  # why the connection was closed
        self._timeout_s: Final = timeout_s
        self._monitor: Final = monitor
        self._transport: asyncio.Transport | None = None
        self._device_socket: DeviceSocket | None = None
        self._attempt: Attempt | None = None  # while the pending request is a write
        # Released by the response and not by the caller, so cancelling a caller cannot mix up responses.
        self._turn: Final = monitor.line
        self._pending: tuple[asyncio.Future[bytes | None], asyncio.TimerHandle] | None = None
        self._received = b""  # the current response, while frames are captured

    async def exchange(self, make_frame: Callable[[], bytes], *, is_write: bool = False) -> bytes:
        """Wait for the turn, send `make_frame()` and return the response's message. Raises `LinkError`."""
        await self._turn.acquire()
        try:
            if self.reason or self._transport is None:
                raise LinkError(self.reason)
            frame = make_frame()
        except BaseException:
            self._turn.release()
            raise
        loop, monitor = asyncio.get_running_loop(), self._monitor
        response: asyncio.Future[bytes | None] = loop.create_future()
        self._pending = response, loop.call_later(self._timeout_s, self._on_timeout)
        monitor.counts["requests"] += 1
        monitor.traffic.bytes_sent += len(frame)
        if monitor.frames.until_ns:
            monitor.frames.add(monitor.clock.monotonic_ns(), "sent", frame)
        attempt = self._attempt = Attempt(self._timeout_s) if is_write else None
        if attempt is not None:
            attempt.start(self._device_socket)
        self._transport.write(frame)
        try:
            message = await response
        except asyncio.CancelledError:
            if attempt is not None:
                attempt.end()
            raise
        if message is None:
            raise LinkError(self.reason)
        return message

    def close(self) -> None:
        """End the session and close the connection."""
        if self._transport is not None and not self.reason:
            self._transport.write(self.session.unregister())
        self.abandon("the gateway closed the connection")

    def abandon(self, reason: str) -> None:
        """Close the connection. Outstanding and later requests fail with the first reason."""
        self.reason = self.reason or reason
        if self._transport is not None:
            self._transport.abort()
        if self._device_socket is not None:
            self._device_socket.close()
        self._finish(None)
        self.closed.set()

    def violated(self, error: RemoteProtocolError) -> LinkError:
        """Close the connection after an invalid response, and return the error to raise."""
        self._monitor.traffic.protocol_errors += 1
        self.abandon(f"invalid response: {error}")
        return LinkError(self.reason)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        if self.reason:
            self._transport.abort()
        else:
            self._device_socket = DeviceSocket.of_transport(transport, lambda: self.abandon(GIVEN_UP))

    def connection_lost(self, exc: Exception | None) -> None:
        self.abandon(CLOSED_BY_PEER if exc is None else explain(exc))

    def data_received(self, data: bytes) -> None:
        monitor = self._monitor
        monitor.traffic.bytes_received += len(data)
        if monitor.frames.until_ns:
            self._received = (self._received + data)[:_FRAME_BYTES_MAX]
        try:
            message = self.session.receive(data)
        except RemoteProtocolError as error:
            self.violated(error)
        else:
            if message is not None:
                self._finish(message)

    def _on_timeout(self) -> None:
        self._monitor.counts["timeouts"] += 1
        self.abandon(f"timeout: no response within {self._timeout_s:g} s")

    def _finish(self, message: bytes | None) -> None:
        if self._received:
            self._monitor.frames.add(self._monitor.clock.monotonic_ns(), "received", self._received)
            self._received = b""
        if self._pending is not None:
            (response, timer), self._pending = self._pending, None
            timer.cancel()
            if self._attempt is not None:  # before the next request is written
                self._attempt.end()
            if not response.done():
                response.set_result(message)
            self._turn.release()
