"""Ends a closing connection without waiting for an idle or stalled peer."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from typing import Final

STALL_S: Final = 0.2  # a peer that acknowledges no data for this long has stalled
POLL_S: Final = 0.005
_TCP_BYTES_ACKED: Final = struct.Struct("120xQ")  # tcpi_bytes_acked of `struct tcp_info`, linux/tcp.h


def skip_close_notify(sock: socket.socket) -> None:
    """Make a closing TLS transport stop waiting for the peer's `close_notify` (RFC 8446, 6.1 allows this).

    An idle client does not read, so it never sends one. The transport sees the end of its input, and closes
    once the socket's write buffer is flushed. `abort` would discard that buffer.
    """
    with contextlib.suppress(OSError):  # already closed
        sock.shutdown(socket.SHUT_RD)


async def wait_flushed(transport: asyncio.Transport, sock: socket.socket, lost: asyncio.Future[str]) -> None:
    """Wait until a closing transport has flushed its data and `lost` is done, or until the peer stalls."""
    clock_s = asyncio.get_running_loop().time
    acked_bytes, progress_s = -1, clock_s()
    while not lost.done():
        if (total_bytes := _acked_bytes(sock)) != acked_bytes:
            acked_bytes, progress_s = total_bytes, clock_s()
        elif clock_s() - progress_s >= STALL_S:
            return
        if not transport.get_write_buffer_size():
            skip_close_notify(sock)
        await asyncio.wait([lost], timeout=POLL_S)


def _acked_bytes(sock: socket.socket) -> int:
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_BYTES_ACKED.size)
        return int(_TCP_BYTES_ACKED.unpack(info)[0])
    except (OSError, struct.error):  # closed meanwhile, or a kernel without this counter
        return 0
