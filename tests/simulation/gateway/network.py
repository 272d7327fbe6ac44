"""TCP and Unix sockets in memory, for every event loop whose `network` this is. There is no TLS or UDP.

All hosts share one space of ports. A fault applies to a listening port and to all its connections.
"""

from __future__ import annotations

import asyncio
import errno
import os
import random
import socket
from collections import deque
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, Final, Literal, TypeAlias

from tests.simulation.gateway.stream import Stream, host_of
from tests.simulation.gateway.tcp import SocketHandle
from tests.support.virtual_time import RealIoError, VirtualLoop

HOST: Final = "127.0.0.1"
PortState: TypeAlias = Literal["up", "refuse", "silent", "slow"]
Port: TypeAlias = int | str  # a number, or the path of a Unix socket
Loop: TypeAlias = asyncio.AbstractEventLoop
Factory: TypeAlias = Callable[[], Any]
_SYN_WAITS_S: Final = (1, 2, 4, 8, 16, 32, 64)  # tcp(7), tcp_syn_retries


class Network:
    """Creating it connects the running `VirtualLoop` to it."""

    def __init__(self, seed: int | str = 0) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualLoop)
        loop.network = self
        self.loop: Final = loop
        self.latency_s = (0.0002, 0.001)  # the range of the one-way delay
        self.slow_latency_s = (0.1, 0.4)
        self.listening: Final[dict[Port, ServerSocket]] = {}
        self.streams: Final[dict[Stream, None]] = {}
        self.refused: Final[set[Port]] = set()  # the ports that have refused a connection
        self.lenient_ports: Final[set[Port]] = set()  # see `tcp.py`
        self.free_ports: Final = count(40_000)
        self._chance: Final = random.Random(seed)
        self._states: Final[dict[Port, PortState]] = {}
        self.cuts: Final[set[tuple[object, object]]] = set()
        self.on_send: Callable[[Stream, bytes], None] | None = None  # also sees data that never arrives
        # each transmission by a kernel, with the time of the write
        self.on_departure: Callable[[Stream, bytes, int], None] = lambda _stream, _data, _written_ns: None
        self.handles: Final[dict[SocketHandle, None]] = {}

    def cut(self, source: object, target: object) -> None:
        """Lose the packets in one direction. Each end is the name of a machine, or the port of a peer."""
        self.cuts.add((source, target))
        self._on_path_change()

    def heal(self) -> None:
        """End all cuts."""
        self.cuts.clear()
        self._on_path_change()

    def is_open(self, source: Stream, target: Stream) -> bool:
        return not self.is_silent(source.port) and (source.host, target.host) not in self.cuts

    def _ends(self) -> list[Stream]:
        """Return both ends of each connection that is still open at one of them."""
        open_ends = [*self.streams, *(handle.tcp.stream for handle in self.handles)]
        return list(dict.fromkeys(end for stream in open_ends for end in (stream, stream.peer)))

    def _on_path_change(self) -> None:
        for stream in self._ends():
            stream.tcp.on_path_change()

    def _is_unreachable(self, port: Port) -> bool:
        server = self.listening.get(port)
        near, far = host_of(asyncio.get_running_loop(), port), host_of(server and server.loop, port)
        return self.is_silent(port) or (near, far) in self.cuts or (far, near) in self.cuts

    def set(self, port: int, state: PortState) -> None:
        """Change a port. "refuse" also resets its connections, and "silent" loses their packets."""
        self._states[port] = state
        if state == "refuse":
            self.reset(port)
        self._on_path_change()

    def reset(self, port: int) -> None:
        """Reset both ends of each connection to a port. Data in transit is lost."""
        for stream in [stream for stream in self._ends() if stream.port == port]:
            stream.reset()

    def is_silent(self, port: Port) -> bool:
        return self._states.get(port) == "silent"

    def delay_s(self, port: Port) -> float:
        is_slow = self._states.get(port) == "slow"
        return self._chance.uniform(*(self.slow_latency_s if is_slow else self.latency_s))

    def disconnect(self, loop: Loop, *, has_power: bool) -> None:
        """Close the sockets of a process. Without power, a peer notices only when it next sends."""
        for stream in [stream for stream in self.streams if stream.loop is loop]:
            if has_power or isinstance(stream.port, str):
                stream.abort()
            else:
                stream.vanish()
        for handle in [handle for handle in self.handles if handle.tcp.stream.loop is loop]:
            if not has_power:
                handle.tcp.discard()
            handle.close()
        for server in [server for server in self.listening.values() if server.loop is loop]:
            server.close()

    def lose_power(self, machine: object) -> None:
        """Discard what a machine's kernel still resends for its closed sockets."""
        for stream in self._ends():
            if stream.is_of_machine and stream.host == machine and stream.is_closing():
                stream.tcp.discard()

    # The methods of an event loop

    async def getaddrinfo(self, host: str, port: int, **_options: Any) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (HOST, port))]

    async def create_connection(
        self, factory: Factory, host: str, port: Port, *, ssl: object = None, **_options: Any
    ) -> tuple[Any, Any]:
        _reject_tls(ssl)
        await asyncio.sleep(self.delay_s(port))
        for wait_s in _SYN_WAITS_S:
            if not self._is_unreachable(port):
                break
            await asyncio.sleep(wait_s)
        else:
            raise OSError(errno.ETIMEDOUT, f"Connect call failed {(host, port)}")
        server = self.listening.get(port)
        is_cut_off = asyncio.get_running_loop().network is not self  # its process has died meanwhile
        if server is None or is_cut_off or self._states.get(port) == "refuse":
            self.refused.add(port)
            raise OSError(errno.ECONNREFUSED, f"Connect call failed {(host, port)}")
        address = (HOST, next(self.free_ports)) if isinstance(port, int) else ""
        near = Stream(self, asyncio.get_running_loop(), port, address)
        far = Stream(self, server.loop, port, server.getsockname())
        near.peer, far.peer = far, near
        server.offer(far)
        return await self.connect_accepted_socket(factory, near)

    async def create_unix_connection(self, factory: Factory, path: str, **options: Any) -> tuple[Any, Any]:
        return await self.create_connection(factory, "", _unix_port(path), **options)

    async def connect_accepted_socket(
        self, factory: Factory, sock: Stream, *, ssl: object = None, **_options: Any
    ) -> tuple[Any, Any]:
        _reject_tls(ssl)
        protocol = factory()
        sock.attach(protocol)
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            sock.close()
            raise
        return sock, protocol

    async def create_server(
        self, factory: Factory, host: str | None = None, port: int = 0, *, ssl: object = None, **_options: Any
    ) -> Server:
        _reject_tls(ssl)
        sock = ServerSocket(self, socket.AF_INET)
        sock.bind((HOST, port))
        return Server(sock, factory)

    async def create_unix_server(self, factory: Factory, *, sock: ServerSocket, **_options: Any) -> Server:
        return Server(sock, factory)


def _reject_tls(context: object) -> None:
    if context:
        raise RealIoError("the simulated network has no TLS")


def _unix_port(path: str) -> str:
    return os.path.realpath(path)


class ServerSocket:
    """The part of `socket.socket` that a listener uses."""

    def __init__(self, network: Network, family: int, kind: int = socket.SOCK_STREAM) -> None:
        if not kind & socket.SOCK_STREAM:
            raise RealIoError("the simulated network has no UDP")
        self.family: Final = family
        self.loop: Final = asyncio.get_running_loop()
        self._network: Final = network
        self._host = HOST
        self._port: Port = 0
        self._backlog: Final[deque[Stream]] = deque()
        self._notify: Callable[[], object] | None = None

    def setblocking(self, flag: bool) -> None: ...

    def setsockopt(self, *option: int) -> None: ...

    def listen(self, backlog: int) -> None: ...

    def bind(self, address: tuple[str, int] | str) -> None:
        if isinstance(address, str):
            Path(address).touch()
            self._port = _unix_port(address)
        else:
            self._host = address[0]
            self._port = address[1] or next(self._network.free_ports)
        if self._network.listening.setdefault(self._port, self) is not self:
            raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))

    def getsockname(self) -> tuple[str, int] | str:
        return self._port if isinstance(self._port, str) else (self._host, self._port)

    def fileno(self) -> int:
        """Return a number that no real descriptor has, or -1 once the socket is closed."""
        return 1 << 30 if self._network.listening.get(self._port) is self else -1

    def watch(self, on_readable: Callable[[], object] | None) -> None:
        """Call `on_readable` for each new connection."""
        self._notify = on_readable and partial(self.loop.call_soon, on_readable, context=copy_context())

    def offer(self, stream: Stream) -> None:
        self._backlog.append(stream)
        if self._notify is not None:
            self._notify()

    def accept(self) -> tuple[Stream, Any]:
        if not self._backlog:
            raise BlockingIOError
        stream = self._backlog.popleft()
        return stream, stream.peer.address

    def close(self) -> None:
        if self.fileno() >= 0:
            del self._network.listening[self._port]
        while self._backlog:
            self._backlog.popleft().abort()


class Server(asyncio.AbstractServer):
    """The result of `create_server`."""

    def __init__(self, sock: ServerSocket, factory: Factory) -> None:
        self.sockets: Final = (sock,)
        self._factory: Final = factory
        sock.watch(self._accept)

    def _accept(self) -> None:
        if self.is_serving():
            self.sockets[0].accept()[0].attach(self._factory())

    def is_serving(self) -> bool:
        return self.sockets[0].fileno() >= 0

    async def start_serving(self) -> None: ...

    async def serve_forever(self) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            self.close()

    def close(self) -> None:
        self.sockets[0].close()

    async def wait_closed(self) -> None: ...
