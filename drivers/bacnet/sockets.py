"""The UDP sockets of a BACnet/IP node: one that sends and receives unicasts, and others for broadcasts."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import fcntl
import socket
import struct
from collections.abc import Callable
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from drivers.bacnet.wire.frames import PORT
from gateway.aio.transport.udp import DATAGRAM_BYTES_MAX
from gateway.core.errors import LinkError
from gateway.core.session import Address as SocketAddress

ANY_HOST: Final = "0.0.0.0"  # noqa: S104 (only compared)
_LIMITED_BROADCAST: Final = "255.255.255.255"
_SIOCGIFADDR, _SIOCGIFNETMASK = 0x8915, 0x891B  # netdevice(7)
_RECEIVE_BUFFER_BYTES: Final = 1 << 20  # every device of a site responds to Who-Is at once
_DATAGRAMS_PER_ITERATION: Final = 64  # so that a flood cannot starve other links
_ADVICE: Final = {
    errno.EADDRINUSE: "another BACnet program or link uses this port; stop it, or choose another port",
    errno.EADDRNOTAVAIL: "this computer does not have that address",
}


def _interface(sock: socket.socket, host: str) -> tuple[str, str] | None:
    """Return the name of the interface with this address, and the broadcast address of its subnet."""
    address = IPv4Address(host)
    if address.is_loopback:
        return "lo", "127.255.255.255"
    for _, name in socket.if_nameindex():
        # With an address in the request, Linux also finds an interface's secondary addresses.
        request = struct.pack("16sH2x4s16x", name.encode(), socket.AF_INET, address.packed)
        with contextlib.suppress(OSError):  # the interface has no IPv4 address
            if fcntl.ioctl(sock, _SIOCGIFADDR, request)[20:24] == address.packed:
                mask = IPv4Address(fcntl.ioctl(sock, _SIOCGIFNETMASK, request)[20:24])
                subnet = IPv4Network(f"{host}/{mask}", strict=False)
                return name, str(subnet.broadcast_address) if subnet.prefixlen < 31 else _LIMITED_BROADCAST
    return None


class Sockets:
    """Binds `listen`, and calls `receive` for each datagram from another node. Raises `LinkError`.

    A socket that is bound to one address receives no broadcasts, so further sockets are bound to the
    broadcast addresses, and shared with other programs. They also let a client on another port than the
    devices receive I-Am. The unicast socket is exclusive, because a second program would take responses away.
    """

    def __init__(
        self,
        listen: SocketAddress,
        broadcast: SocketAddress | None,
        receive: Callable[[bytes, SocketAddress], None],
    ) -> None:
        self._loop: Final = asyncio.get_running_loop()
        self._receive: Final = receive
        self._sockets: Final[list[socket.socket]] = []
        try:
            self._unicast: Final = self._bind(listen)
            self.address: Final[SocketAddress] = self._unicast.getsockname()
            name, subnet = _interface(self._unicast, self.address[0]) or ("", _LIMITED_BROADCAST)
        except OSError as error:
            self.close()
            reason = _ADVICE.get(error.errno or 0, error.strerror)
            raise LinkError(f"cannot listen on {listen[0]}:{listen[1]} (UDP): {reason}") from None
        self.broadcast: Final = broadcast or (subnet, listen[1] or PORT)
        self.broadcast_problem = ""  # why broadcasts are not received
        if self.address[0] == ANY_HOST:
            wanted = {(ANY_HOST, self.broadcast[1])} - {self.address}
        else:
            hosts = {subnet} if name in {"", "lo"} else {subnet, _LIMITED_BROADCAST}
            wanted = {(host, port) for host in hosts for port in (self.address[1], self.broadcast[1])}
        for host, port in sorted(wanted):
            # Binding 0.0.0.0 again would take away the unicasts of the program that owns the port.
            target = (self.broadcast[0] if host == ANY_HOST else host, port)
            if host == ANY_HOST and not self._is_broadcast(target):
                continue
            try:
                self._bind(target, is_shared=True, interface=name if host == _LIMITED_BROADCAST else "")
            except OSError as error:  # unicasts still work, and many devices respond to Who-Is with one
                self.broadcast_problem = (
                    f"broadcasts to {target[0]}:{port} are not received: {error.strerror}"
                )

    def send(self, datagram: bytes, target: SocketAddress) -> None:
        """Send a datagram. Raises `OSError`."""
        self._unicast.sendto(datagram, target)

    def close(self) -> None:
        """Close the sockets. The port is free when this returns."""
        while self._sockets:
            sock = self._sockets.pop()
            self._loop.remove_reader(sock.fileno())
            sock.close()

    @staticmethod
    def _is_broadcast(target: SocketAddress) -> bool:
        """Ask the routing table: without SO_BROADCAST, connecting is denied. Nothing is sent."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            return sock.connect_ex(target) == errno.EACCES

    def _bind(self, address: SocketAddress, *, is_shared: bool = False, interface: str = "") -> socket.socket:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR if is_shared else socket.SO_BROADCAST, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER_BYTES)
            if interface:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
            sock.bind(address)
            self._loop.add_reader(sock.fileno(), self._on_readable, sock)
        except BaseException:
            sock.close()
            raise
        self._sockets.append(sock)
        return sock

    def _on_readable(self, sock: socket.socket) -> None:
        for _ in range(_DATAGRAMS_PER_ITERATION):
            try:
                datagram, sender = sock.recvfrom(DATAGRAM_BYTES_MAX)
            except BlockingIOError:
                return
            if sender != self.address:  # our own broadcast
                self._receive(datagram, sender)
            if not self._sockets:  # a callback has closed them
                return
