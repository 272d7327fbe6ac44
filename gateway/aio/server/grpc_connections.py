"""The listener policy for gRPC servers, as far as it can be applied from outside.

grpcio neither counts nor closes single connections. Its sockets belong to this process, though, so a
periodic sweep finds them in `/proc/self/fd` and shuts down those that must make room.
"""

from __future__ import annotations

import contextlib
import logging
import os
import resource
import socket
import time
from collections import Counter
from collections.abc import Iterator
from typing import Final, NamedTuple
from urllib.parse import unquote

from gateway.aio.server.listener import unmap_ipv4
from gateway.aio.tasks.pacing import Pacer
from gateway.core.health.components import ListenerLoad
from gateway.core.health.peer_log import PeerLog

_log = logging.getLogger("gateway.listener")

_RESERVE_DIVISOR: Final = 8  # this part of gRPC's limit is kept free for connections between two sweeps
_DESCRIPTORS: Final = "/proc/self/fd"


class _Accepted(NamedTuple):
    descriptor: int
    host: str
    port: int


class GrpcConnections:
    """The connections of one gRPC server. Only those that never made a call are evicted."""

    def __init__(self, name: str, connections_max: int) -> None:
        """`connections_max` is the number at which gRPC itself refuses connections."""
        usable = min(connections_max, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2)
        self._limit: Final = usable - usable // _RESERVE_DIVISOR
        self._name: Final = name
        self._peer_log: Final = PeerLog()
        self._has_called: dict[_Accepted, bool] = {}  # oldest first
        self._callers: set[str] = set()  # peers that made a call since the last sweep
        self._evicted = 0

    def mark_valid(self, peer: str) -> None:
        """Record a valid call. `peer` is the result of `ServicerContext.peer`."""
        self._callers.add(peer)

    def load(self) -> ListenerLoad:
        """Return how full the server was at the last sweep."""
        return ListenerLoad(connections=len(self._has_called), limit=self._limit, turned_away=self._evicted)

    async def sweep(self, port: int) -> None:
        """Count the connections to `port`, and evict those above the limit."""
        pacer, previous = Pacer(), self._has_called
        callers, self._callers = self._callers, set()
        try:
            descriptors = os.listdir(_DESCRIPTORS)  # noqa: PTH208 - numbers, not paths
        except OSError as error:  # for example, no descriptor is free
            descriptors = [str(connection.descriptor) for connection in previous]
            if self._peer_log.is_due("", "sweep", time.monotonic_ns()):
                _log.warning("cannot count connections", extra={"listener": self._name, "reason": str(error)})
        current: dict[_Accepted, None] = {}
        for descriptor in descriptors:
            if (connection := _identify(int(descriptor), port)) is not None:
                current[connection] = None
            await pacer.pause()
        addresses = set()
        for peer in callers | self._callers:
            addresses.add(peer_address(peer))
            await pacer.pause()
        self._has_called = {
            connection: previous.get(connection, False) or (connection.host, connection.port) in addresses
            for connection in previous | current
            if connection in current
        }
        for connection in self._excess():
            self._evict(connection, port)
            await pacer.pause()

    def _excess(self) -> list[_Accepted]:
        """Return the connections to evict: each is the oldest of the peer that then has the
        most connections.
        """
        excess = len(self._has_called) - self._limit
        if excess <= 0:
            return []
        counts: Counter[str] = Counter()
        rank: dict[_Accepted, int] = {}
        for connection, has_called in reversed(self._has_called.items()):
            if not has_called:
                counts[connection.host] += 1
                rank[connection] = counts[connection.host]
        return sorted(rank, key=rank.__getitem__)[-excess:]  # among equal ranks, the oldest is last

    def _evict(self, connection: _Accepted, port: int) -> None:
        del self._has_called[connection]
        if _identify(connection.descriptor, port) != connection:  # closed since, and possibly reused
            return
        with contextlib.suppress(OSError), _borrow(connection.descriptor) as borrowed:  # reset by the peer
            borrowed.shutdown(socket.SHUT_RDWR)  # gRPC notices, and closes the descriptor
        self._evicted += 1
        if self._peer_log.is_due(connection.host, "evicted", time.monotonic_ns()):
            facts = {"listener": self._name, "peer": connection.host, "reason": "it never made a valid call"}
            _log.warning("connection closed to free a slot (logged once per peer)", extra=facts)


def peer_address(peer: str) -> tuple[str, int]:
    """Return the host and port of a gRPC peer such as `ipv4:10.0.0.7:50412`."""
    host, _, port = peer.partition(":")[2].rpartition(":")
    return unquote(host).strip("[]").partition("%")[0], int(port) if port.isdecimal() else 0


def _identify(descriptor: int, port: int) -> _Accepted | None:
    """Return the connection behind a descriptor, or None if it is no TCP connection to `port`."""
    try:
        with _borrow(descriptor) as borrowed:
            is_tcp = (
                borrowed.family in {socket.AF_INET, socket.AF_INET6} and borrowed.type == socket.SOCK_STREAM
            )
            if not is_tcp or borrowed.getsockname()[1] != port:
                return None
            host, peer_port = borrowed.getpeername()[:2]
    except OSError:  # not a socket, not connected, or closed meanwhile
        return None
    return _Accepted(descriptor, unmap_ipv4(host).partition("%")[0], peer_port)


@contextlib.contextmanager
def _borrow(descriptor: int) -> Iterator[socket.socket]:
    """Wrap a descriptor without owning it. Closing a duplicate of a file would release its POSIX locks."""
    borrowed = socket.socket(fileno=descriptor)
    try:
        yield borrowed
    finally:
        borrowed.detach()
