"""One end of a connection of the simulated network."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import struct
from collections import deque
from contextvars import copy_context
from typing import TYPE_CHECKING, Any, Final

from tests.simulation.gateway.tcp import Flag, Segment, SocketHandle, Tcp

if TYPE_CHECKING:
    from tests.simulation.gateway.network import Network, Port

KERNEL_BYTES: Final = 64 << 10  # what the kernels hold before the transport's own buffer fills


class _UnixSocket:
    family = socket.AF_UNIX

    def getsockopt(self, level: int, option: int, size: int) -> bytes:
        assert option == socket.SO_PEERCRED
        return struct.pack("3i", 1, os.getuid(), os.getgid())


def host_of(loop: object, port: Port) -> object:
    """Return the name of the machine that runs a loop. A peer is known by the port."""
    return getattr(loop, "machine_name", port)


class Stream(asyncio.Transport):
    """A transport. Until `attach` is called, it stands for the accepted socket."""

    peer: Stream

    def __init__(self, network: Network, loop: asyncio.AbstractEventLoop, port: Port, address: Any) -> None:
        super().__init__()
        self.loop: Final = loop
        self.port: Final = port
        self.host: Final = host_of(loop, port)
        self.is_of_machine: Final = hasattr(loop, "machine_name")
        self.tcp: Final = Tcp(network, self)
        self.incoming_bytes = 0  # on their way, or not read yet
        self.address: Final = address
        self._network: Final = network
        self._protocol: Any = None
        self._context = copy_context()
        self._incoming: Final[deque[Segment]] = deque()
        self._handle: SocketHandle | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._high, self._low = 64 << 10, 16 << 10
        self._is_reading = True
        self._is_writing = True
        self._is_closed = False
        network.streams[self] = None

    def attach(self, protocol: Any) -> None:
        self._protocol, self._context = protocol, copy_context()
        self.loop.call_soon(protocol.connection_made, self)
        if self._is_closed:
            self.loop.call_soon(self._report_loss, _error(errno.ECONNRESET))
        self.schedule()

    # Faults

    def reset(self) -> None:
        """End as a reset from the network does."""
        self.tcp.discard()
        self.fail(errno.ECONNRESET)

    def fail(self, number: int) -> None:
        self._end(_error(number))

    def vanish(self) -> None:
        """End without a word to the peer, which also loses the data in transit."""
        for segment in list(self.peer._incoming):
            self.peer.take_back(segment)
        self.reset()
        if self._incoming:  # the peer retransmits it
            self.tcp.abort()

    # The accepted socket

    def setblocking(self, flag: bool) -> None: ...

    def getsockopt(self, *option: int) -> bytes:
        raise OSError(errno.ENOPROTOOPT, os.strerror(errno.ENOPROTOOPT))

    def shutdown(self, how: int) -> None:
        self.close()

    # The transport

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "socket" and isinstance(self.port, str):
            return _UnixSocket()
        if name == "device_socket" and not self._is_closed:
            self._handle = self._handle or SocketHandle(self._network, self.tcp)
            return self._handle
        return {"sockname": self.address, "peername": self.peer.address}.get(name, default)

    def get_protocol(self) -> Any:
        return self._protocol

    def set_protocol(self, protocol: Any) -> None:
        self._protocol = protocol

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high = 64 << 10 if high is None else high
        self._low = self._high // 4 if low is None else low

    def get_write_buffer_size(self) -> int:
        return max(0, self.tcp.lost_bytes + self.peer.incoming_bytes - KERNEL_BYTES)

    def is_closing(self) -> bool:
        return self._is_closed

    def is_reading(self) -> bool:
        return self._is_reading and not self._is_closed

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        self.schedule()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._is_closed or not data:
            return
        if self._network.on_send is not None:
            self._network.on_send(self, bytes(data))
        self.tcp.send(bytes(data))
        if self._is_writing and self.get_write_buffer_size() > self._high:
            self._is_writing = False
            self._protocol.pause_writing()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self.tcp.finish()

    def close(self) -> None:
        if self._handle is None or not self._handle.is_open:
            self.tcp.close()
        self._end(None)

    def abort(self) -> None:
        """Close. As with a real socket, the kernel keeps what was written, unless it is lenient."""
        if self.tcp.lost_bytes and self.tcp.is_lenient:
            self.tcp.abort()
        self.close()

    # Delivery

    def put(self, segment: Segment) -> None:
        if self._incoming:
            segment.arrives_ns = max(segment.arrives_ns, self._incoming[-1].arrives_ns)
        self._incoming.append(segment)
        self.incoming_bytes += segment.size
        self.schedule()

    def take_back(self, segment: Segment) -> None:
        """Lose a segment on its way."""
        if segment in self._incoming:
            self._incoming.remove(segment)
            self.incoming_bytes -= segment.size
        if self._timer is not None and not self._incoming:
            self._timer.cancel()
            self._timer = None

    def _can_receive(self) -> bool:
        return self._protocol is not None and self.is_reading() and bool(self._incoming)

    def schedule(self) -> None:
        """Set a timer for the next arrival."""
        if self._timer is None and self._can_receive():
            wait_s = max(0, self._incoming[0].arrives_ns - self._network.loop.now_ns) / 1e9
            self._timer = self.loop.call_later(wait_s, self._receive, context=self._context)

    def _receive(self) -> None:
        self._timer = None
        if not self._can_receive():
            return
        incoming, now_ns = self._incoming, self._network.loop.now_ns
        segment = incoming.popleft()
        segment.arrives_ns = min(segment.arrives_ns, now_ns)  # a fast clock's timer is early
        if (item := segment.item) is Flag.RST:
            self.reset()
        elif item is Flag.FIN:
            self.tcp.on_received(segment)
            if not self._protocol.eof_received():
                self.close()
        else:
            while incoming and incoming[0].arrives_ns <= now_ns and incoming[0].size:
                segment = incoming.popleft()
                item += segment.item
            self.tcp.on_received(segment)
            self.incoming_bytes -= len(item)
            if not self.peer._is_writing and not self.peer._is_closed:
                self.peer.loop.call_soon(self.peer._resume_writing, context=self.peer._context)
            self._protocol.data_received(item)
        self.schedule()

    def _resume_writing(self) -> None:
        if not self._is_writing and not self._is_closed and self.get_write_buffer_size() <= self._low:
            self._is_writing = True
            self._protocol.resume_writing()

    def _end(self, error: OSError | None) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        del self._network.streams[self]
        if self._protocol is not None and not self.loop.is_closed():
            self.loop.call_soon(self._report_loss, error, context=self._context)

    def _report_loss(self, error: OSError | None) -> None:
        self._protocol.connection_lost(error)


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))
