"""A loopback UDP socket as a substitute for AF_CAN, which build machines lack.

Both behave alike in the features that the driver uses: complete frames, timestamps and the drop count.
"""

from __future__ import annotations

import socket
import struct

from drivers.can.bus.network_interface import InterfaceState
from tests.support.timeouts import scaled_timeout

CAN0 = InterfaceState(name="can0", is_up=True, kind="can", mtu=16, bitrate=500_000, state="error active")


class UdpWire:
    """A socket pair: `near` is the gateway's end, and `far` is the bus."""

    def __init__(self) -> None:
        self.near = _bound()
        self.far = _bound()
        self.near.connect(self.far.getsockname())
        self.far.connect(self.near.getsockname())
        self.far.settimeout(scaled_timeout(10))

    def send_frame(self, identifier: int, data: bytes, *, length: int | None = None) -> None:
        """Send a frame to the gateway, in the layout of linux/can.h."""
        self.far.send(struct.pack("=IB3x8s", identifier, len(data) if length is None else length, data))

    def close(self) -> None:
        self.near.close()
        self.far.close()


def _bound() -> socket.socket:
    sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    sock.bind(("127.0.0.1", 0))
    return sock
