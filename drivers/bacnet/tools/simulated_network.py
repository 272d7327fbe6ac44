"""A UDP port with simulated devices: one local device, a router to any others, and a BBMD."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
from collections.abc import Callable, Iterable
from typing import Final

from drivers.bacnet.tools.simulated_device import SimulatedDevice
from drivers.bacnet.wire.apdu import Apdu, Pdu, decode_apdu
from drivers.bacnet.wire.frames import (
    ALL_NETWORKS,
    Address,
    Bvlc,
    BvlcMessage,
    NetworkMessage,
    Npdu,
    decode_frame,
    encode_frame,
)
from gateway.aio.environment import current_environment
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import LinkError, RemoteProtocolError

LOOPBACK_BROADCAST: Final = "127.255.255.255"
_PEERS_MAX: Final = 256  # in each table of clients; the oldest entry is dropped
_GRACE_S: Final = 30  # added to a foreign device's time to live (J.5.2.3)
_DATAGRAM_BYTES: Final = 2048
_DISTRIBUTE_NAK: Final = b"\x00\x60"
_UNKNOWN_NETWORK: Final = b"\x01"  # a reason in Reject-Message-To-Network (6.4.4)


class SimulatedNetwork:
    """Connects devices to a port. Without `open`, call `receive` and replace `send`.

    It never broadcasts. I-Am goes to the client that sent Who-Is, and an unsolicited one to recent clients.
    """

    def __init__(self, devices: Iterable[SimulatedDevice] = (), *, clock: Clock | None = None) -> None:
        self.devices: Final[list[SimulatedDevice]] = []
        self.address = ("127.0.0.1", 0)
        self.send: Callable[[bytes, tuple[str, int]], None] = self._send_datagram
        self.foreign_devices: Final[dict[tuple[str, int], int]] = {}  # → end of the registration
        self.malformed = 0  # datagrams that were ignored
        self._clock: Final = clock or current_environment().clock
        self._clients: Final[dict[tuple[str, int], int]] = {}
        self._sockets: Final[list[socket.socket]] = []
        for device in devices:
            self.add(device)

    def add(self, device: SimulatedDevice) -> None:
        """Connect a device. To disconnect it, remove it from `devices`."""
        device.send, device.now_ns = functools.partial(self._send_apdu, device), self._clock.monotonic_ns
        self.devices.append(device)

    def open(self, host: str, port: int, *, hears_broadcasts: bool = False) -> None:
        """Listen in the running loop, optionally also for broadcasts on loopback. Raises `LinkError`."""
        try:
            self.address = self._listen(host, port, is_shared=False).getsockname()
            if hears_broadcasts:
                self._listen(LOOPBACK_BROADCAST, self.address[1], is_shared=True)
        except OSError as error:
            self.close()
            raise LinkError(f"cannot listen on {host}:{port}: {error.strerror or error}") from error

    def close(self) -> None:
        """Stop listening."""
        while self._sockets:
            with self._sockets.pop() as sock:
                asyncio.get_running_loop().remove_reader(sock.fileno())

    def _listen(self, host: str, port: int, *, is_shared: bool) -> socket.socket:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._sockets.append(sock)
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, is_shared)
        sock.bind((host, port))
        asyncio.get_running_loop().add_reader(sock.fileno(), self._on_readable, sock)
        return sock

    def _on_readable(self, sock: socket.socket) -> None:
        try:
            datagram, peer = sock.recvfrom(_DATAGRAM_BYTES)
        except BlockingIOError:
            return
        self.receive(datagram, peer)

    def _send_datagram(self, datagram: bytes, peer: tuple[str, int]) -> None:
        if self._sockets:
            with contextlib.suppress(OSError):  # the datagram is lost, as on a real network
                self._sockets[0].sendto(datagram, peer)

    def receive(self, datagram: bytes, peer: tuple[str, int]) -> None:
        """Handle one datagram."""
        try:
            frame = decode_frame(datagram, peer)
            if isinstance(frame, BvlcMessage):
                self._manage_foreign_device(frame, peer)
            elif frame.function == Bvlc.DISTRIBUTE and self.foreign_devices.get(peer, -1) < self._now_ns():
                self.send(BvlcMessage(Bvlc.RESULT, _DISTRIBUTE_NAK).encode(), peer)
            else:
                self._remember(self._clients, peer, 0)
                self._route(frame)
        except RemoteProtocolError:
            self.malformed += 1

    def _now_ns(self) -> int:
        return self._clock.monotonic_ns()

    @staticmethod
    def _remember(table: dict[tuple[str, int], int], peer: tuple[str, int], value: int) -> None:
        if table.pop(peer, None) is None and len(table) >= _PEERS_MAX:
            del table[next(iter(table))]
        table[peer] = value

    def _manage_foreign_device(self, message: BvlcMessage, peer: tuple[str, int]) -> None:
        if message.function == Bvlc.REGISTER_FOREIGN_DEVICE:
            lifetime_ns = (int.from_bytes(message.data[:2]) + _GRACE_S) * NS_PER_S
            self._remember(self.foreign_devices, peer, self._now_ns() + lifetime_ns)
        elif message.function == Bvlc.DELETE_FOREIGN_DEVICE:
            self.foreign_devices.pop(peer, None)
        else:
            return
        self.send(BvlcMessage(Bvlc.RESULT, bytes(2)).encode(), peer)

    def _route(self, npdu: Npdu) -> None:
        peer = npdu.source.host, npdu.source.port
        networks = sorted({device.network for device in self.devices} - {0})
        network, mac = npdu.destination or (0, b"")
        if npdu.message_type == NetworkMessage.WHO_IS_ROUTER_TO_NETWORK:
            if listed := b"".join(n.to_bytes(2) for n in networks if npdu.data in {b"", n.to_bytes(2)}):
                self.send(encode_frame(listed, message_type=NetworkMessage.I_AM_ROUTER_TO_NETWORK), peer)
        elif npdu.message_type is not None:
            return
        elif network in {0, ALL_NETWORKS, *networks}:
            apdu = decode_apdu(npdu.data)
            for device in list(self.devices):
                if network == ALL_NETWORKS or (device.network == network and mac in {b"", device.mac}):
                    device.receive(apdu, npdu.source)
        elif networks:
            reason = _UNKNOWN_NETWORK + network.to_bytes(2)
            self.send(encode_frame(reason, message_type=NetworkMessage.REJECT_MESSAGE_TO_NETWORK), peer)

    def _send_apdu(self, device: SimulatedDevice, to: Address | None, apdu: Apdu) -> None:
        datagram = encode_frame(
            apdu.encode(),
            destination=to.station if to else None,
            source=(device.network, device.mac) if device.network else None,
            expects_reply=apdu.type is Pdu.CONFIRMED or apdu.is_segmented,
        )
        for peer in [(to.host, to.port)] if to else list(self._clients):
            self.send(datagram, peer)
