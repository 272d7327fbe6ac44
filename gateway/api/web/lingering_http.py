"""Closes an HTTP connection in stages if the response ends before the request does (RFC 9112, 9.6).

Closing a socket with unread data sends a reset. A client that is still uploading would get that reset instead
of the response, such as the 401 that tells it to renew its token.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final, cast

import h11
from uvicorn.protocols.http.h11_impl import H11Protocol, RequestResponseCycle

# Limit (HTTP servers): Remainder of a rejected request that the console or the platform discards before it
# closes the connection, so that the client can read the response.
# Beyond: The connection is closed. It is also closed after 5 s without data, or 30 s in total.
DISCARDED_BYTES_MAX: Final = 64 << 20


class LingeringHttp(H11Protocol):
    """uvicorn's HTTP protocol, which discards the rest of a request body before it closes the connection.

    uvicorn's keep-alive timeout limits a pause, and the timeout of `WebConnection` limits the total time.
    """

    _discarded_bytes: int | None = None  # None until the connection lingers

    def handle_events(self) -> None:
        """Parse received data, and intercept `close` for a request whose body is incomplete."""
        super().handle_events()
        cycle = self.last_cycle()
        if self.conn.their_state is h11.SEND_BODY and cycle is not None and cycle.transport is self.transport:
            cycle.transport = cast("asyncio.Transport", _ResponseTransport(self.transport, self._close))

    def last_cycle(self) -> RequestResponseCycle | None:
        """Return the latest request cycle, or None before the first, which uvicorn's type
        annotation omits.
        """
        return self.cycle

    def data_received(self, data: bytes) -> None:
        """Pass data on to the application, or discard it if the connection lingers."""
        if self._discarded_bytes is None:
            super().data_received(data)
            return
        self._discarded_bytes += len(data)
        if self._discarded_bytes <= DISCARDED_BYTES_MAX and self._discard(data):
            self._restart_timeout()
        else:
            self.transport.close()

    def _close(self) -> None:
        is_early = self.cycle.response_complete and self.conn.their_state is h11.SEND_BODY
        if not is_early or self.transport.is_closing():
            self.transport.close()
        elif self._discarded_bytes is None:
            self._discarded_bytes = 0
            self.cycle.body = self.cycle.body[:0]  # bytes in older versions of uvicorn, else a bytearray
            self.flow.resume_reading()
            self._restart_timeout()
            if self.transport.can_write_eof():  # not with TLS
                with contextlib.suppress(OSError):  # the peer has disconnected; the next read reports that
                    self.transport.write_eof()

    def _discard(self, data: bytes) -> bool:
        """Skip a part of the body. Return whether more is expected."""
        self.conn.receive_data(data)
        try:
            while isinstance(self.conn.next_event(), h11.Data):
                pass
        except h11.RemoteProtocolError:
            return False
        return self.conn.their_state is h11.SEND_BODY

    def _restart_timeout(self) -> None:
        self._unset_keepalive_if_required()
        self.timeout_keep_alive_task = self.loop.call_later(self.timeout_keep_alive, self.transport.close)


class _ResponseTransport:
    """The methods of a transport that uvicorn uses for a response, with `close` replaced."""

    def __init__(self, transport: asyncio.Transport, close: Callable[[], None]) -> None:
        self.write: Final = transport.write
        self.is_closing: Final = transport.is_closing
        self.close: Final = close
