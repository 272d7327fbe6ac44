"""The asynchronous HTTP client: one connection that is kept between requests, and one request at a time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from typing import Any, Final, NamedTuple

from gateway.aio.http.client_session import INVALID_RESPONSE, ClientSession, HttpResponse
from gateway.aio.transport.device_socket import Attempt
from gateway.aio.transport.pump import Owner, Pump
from gateway.core.errors import LinkError

_SLICE_BYTES: Final = 1 << 16


class StreamedBody(NamedTuple):
    """A request body that need not fit in memory. `chunks` is called for each attempt."""

    size_bytes: int
    chunks: Callable[[], AsyncGenerator[bytes]]


class NoResponseError(LinkError):
    """The connection was lost before the response. The server may have executed the request."""

    def __init__(self, reason: str, *, was_kept: bool) -> None:
        """`was_kept` means that the connection had been idle, so the server may just have closed it."""
        super().__init__(reason)
        self.was_kept: Final = was_kept

    def without_response_text(self) -> NoResponseError:
        """Return the error without its quotation of an invalid response."""
        return NoResponseError("".join(str(self).partition(INVALID_RESPONSE)[:2]), was_kept=self.was_kept)


class HttpClient:
    """A client of one server. It follows no redirects and does not retry."""

    def __init__(
        self,
        address: str,
        connect: Callable[[Owner], Awaitable[Pump]],
        *,
        body_bytes_max: int,
        is_device: bool = False,
    ) -> None:
        """`connect` opens a connection or raises `LinkError`. `address` names the server in errors.

        Pass `is_device` for a device or a document's destination: a request that was given up then never
        leaves this machine, and an idle connection is probed. See `device_socket`.
        """
        self._is_device: Final = is_device
        self._address: Final = address
        self._connect: Final = connect
        self._body_bytes_max: Final = body_bytes_max
        self._connection: tuple[Pump, _Receiver] | None = None

    async def connect(self) -> None:
        """Open a connection unless the current one can take a request. Raises `LinkError`."""
        if not self._is_reusable():
            self.close()
            receiver = _Receiver(ClientSession(body_bytes_max=self._body_bytes_max))
            pump = await self._connect(receiver)
            self._connection = pump, receiver
            if self._is_device:
                pump.as_device()

    async def request(
        self,
        method: str,
        target: str,
        headers: Iterable[tuple[str, str]],
        body: bytes | StreamedBody,
        *,
        timeout_s: float,
    ) -> HttpResponse:
        """Send a request, which must have a Host field, and return its response.

        Raises `LinkError` if it cannot connect, `NoResponseError` if the connection is lost or the response
        is
        invalid, and `TimeoutError` if the response is not complete `timeout_s` after connecting. For a
        `StreamedBody`, the timeout restarts whenever the server has taken more data.
        """
        is_reused = self._is_reusable()
        await self.connect()
        assert self._connection is not None
        pump, receiver = self._connection
        response, attempt = receiver.response, Attempt(timeout_s)
        try:
            attempt.start(pump.as_device() if self._is_device else None)
            if isinstance(body, StreamedBody):
                length = "Content-Length", str(body.size_bytes)
                receiver.session.start_request(method, target, [*headers, length])
                await self._upload(pump, receiver, body, timeout_s)
            else:
                receiver.session.request(method, target, headers, body)
            pump.flush()
            ends: list[asyncio.Future[Any]] = [response, pump.lost]
            await asyncio.wait(ends, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        except BaseException:
            self.close()
            raise
        finally:
            was_reset = attempt.end()
        if response.done():
            receiver.response = asyncio.get_running_loop().create_future()
            if was_reset or not receiver.session.is_ready:
                self.close()
            return response.result()
        self.close()  # a late response must not be taken for that of the next request
        if pump.lost.done():
            raise NoResponseError(
                f"{self._address}: {pump.lost.result()} before the response", was_kept=is_reused
            )
        raise TimeoutError(f"{self._address}: no response within {timeout_s:g} s")

    async def _upload(self, pump: Pump, receiver: _Receiver, body: StreamedBody, timeout_s: float) -> None:
        """Send a body as fast as the server takes it. Stop early if it responds or disconnects."""
        session, taken = receiver.session, asyncio.Event()
        session.on_taken = taken.set
        async with contextlib.aclosing(body.chunks()) as chunks:
            async for chunk in chunks:
                for start in range(0, len(chunk), _SLICE_BYTES):
                    if session.has_unsent:
                        taken.clear()
                        waiter = asyncio.ensure_future(taken.wait())
                        ends: list[asyncio.Future[Any]] = [waiter, receiver.response, pump.lost]
                        pump.flush()
                        try:
                            done, _ = await asyncio.wait(
                                ends, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED
                            )
                        finally:
                            waiter.cancel()
                        if not done:
                            raise TimeoutError(f"{self._address}: took no data for {timeout_s:g} s")
                    if receiver.response.done() or pump.lost.done():
                        return
                    session.send_body(chunk[start : start + _SLICE_BYTES])
                    pump.flush()
        if not receiver.response.done() and not pump.lost.done():
            session.end_request()

    def close(self) -> None:
        """Close the connection, if any. The next request opens a new one."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection[0].drop("done")

    def _is_reusable(self) -> bool:
        if self._connection is None:
            return False
        pump, receiver = self._connection
        return not pump.lost.done() and receiver.session.is_ready


class _Receiver:
    """The `Owner` of a pump: passes the response to the waiting request."""

    def __init__(self, session: ClientSession) -> None:
        self.session: Final = session
        self.response: asyncio.Future[HttpResponse] = asyncio.get_running_loop().create_future()

    def link_up(self) -> None:
        """Do nothing: the server sends no greeting, and the client sends only requests."""

    def link_events(self, events: list[HttpResponse]) -> None:
        """Complete the request in progress."""
        if events and not self.response.done():
            self.response.set_result(events[0])

    def link_down(self, reason: str) -> None:
        """Do nothing: the request waits for `pump.lost`."""
