"""Loses the packets of a loopback connection before TCP sees them, so that the sender's kernel repeats them.

It uses a socket filter (socket(7)), which needs no privileges.
"""

from __future__ import annotations

import asyncio
import ctypes
import socket
import struct
import time
from pathlib import Path
from typing import Final

_SO_ATTACH_FILTER, _SO_DETACH_FILTER = 26, 27  # asm-generic/socket.h
_ACCEPT_NOTHING: Final = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # BPF_RET, 0 bytes
_REPEATS_WITHIN_S: Final = 130  # Linux repeats a packet at least every 120 s
_POLL_S: Final = 0.02


class PacketLoss:
    """The loss of all that arrives on one connection, from its creation until `end`."""

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self._socket: Final[socket.socket] = writer.get_extra_info("socket").dup()
        self._ports: Final = writer.get_extra_info("peername")[1], writer.get_extra_info("sockname")[1]
        program = struct.pack("HP", 1, ctypes.addressof(_ACCEPT_NOTHING))
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)

    def end(self) -> None:
        """Lose no more packets."""
        with self._socket:
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, 0)

    async def wait_for_repeats(self) -> None:
        """Wait until the sender's kernel has nothing more to repeat."""
        deadline_s = time.monotonic() + _REPEATS_WITHIN_S
        while self._ports in _unacknowledged_connections():
            if time.monotonic() > deadline_s:
                raise AssertionError(f"data between the ports {self._ports} stays unacknowledged")
            time.sleep(_POLL_S)  # noqa: ASYNC251 - the kernel's time is real, even if the loop's is virtual
            await asyncio.sleep(0)


def _unacknowledged_connections() -> set[tuple[int, int]]:
    """Return the local and remote port of each socket, open or closed, that has data to repeat."""
    lines = Path("/proc/thread-self/net/tcp").read_text().splitlines()[1:]
    rows = [line.replace(":", " ").split() for line in lines]
    return {(int(row[2], 16), int(row[4], 16)) for row in rows if int(row[6], 16)}
