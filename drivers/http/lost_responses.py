"""Notices a response that the network loses, because the sender's TCP does not acknowledge it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from gateway.aio.server.listener import Connection
from gateway.aio.transport.tcp_socket import TcpSocket

_POLL_S: Final = 0.1
_POLLS_MAX: Final = 50  # longer than the first retransmission takes on a slow line
_STALLED_POLLS: Final = 4  # a retransmission that succeeds sooner is in time for any sender


@dataclass(slots=True)
class _Watch:
    socket: TcpSocket
    on_lost: Callable[[], None]
    polls: int = 0
    stalled_polls: int = 0


class LostResponses:
    """Watches the last response of up to `connections_max` connections, also after they are closed."""

    def __init__(self, connections_max: int) -> None:
        self._connections_max: Final = connections_max
        self._watches: Final[dict[Connection, _Watch]] = {}
        self._has_watches: Final = asyncio.Event()

    def watch(self, connection: Connection, on_lost: Callable[[], None]) -> None:
        """Call `on_lost` if the response that is being sent does not arrive."""
        if (earlier := self._watches.get(connection)) is not None:
            self._watches[connection] = _Watch(earlier.socket, on_lost)
            return
        pump = connection.pump if len(self._watches) < self._connections_max else None
        if pump is not None and (socket := pump.tcp_socket()) is not None:
            self._watches[connection] = _Watch(socket, on_lost)
            self._has_watches.set()

    def on_closed(self, connection: Connection) -> None:
        """Let the sender see the end of a connection that is still watched."""
        if (watch := self._watches.get(connection)) is not None:
            watch.socket.end_output()

    async def run(self) -> None:
        """Check the responses until cancelled."""
        try:
            while True:
                await self._has_watches.wait()
                await asyncio.sleep(_POLL_S)
                for connection, watch in list(self._watches.items()):
                    if _is_decided(watch):
                        self._watches.pop(connection).socket.close()
                if not self._watches:
                    self._has_watches.clear()
        finally:
            while self._watches:
                self._watches.popitem()[1].socket.close()


def _is_decided(watch: _Watch) -> bool:
    watch.polls += 1
    watch.stalled_polls += watch.socket.is_stalled()
    if not watch.socket.unacknowledged_bytes():
        return True
    if is_lost := watch.stalled_polls >= _STALLED_POLLS:
        watch.on_lost()
    return is_lost or watch.polls >= _POLLS_MAX
