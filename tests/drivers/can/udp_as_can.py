"""A socket in the place of one of AF_CAN, which build machines do not have: UDP on loopback.

The kernel treats both alike in what the driver uses: whole frames, time stamps, its count of drops.
"""

from __future__ import annotations

import socket
import struct

from drivers.can.bus.network_interface import InterfaceState
from tests.patience import patience

CAN0 = InterfaceState(name="can0", is_up=True, kind="can", mtu=16, bitrate=500_000, state="error active")


class UdpWire:
    """Both ends: `near` is the gateway's, `far` the bus."""

    def __init__(self) -> None:
        self.near = _bound()
        self.far = _bound()
        self.near.connect(self.far.getsockname())
        self.far.connect(self.near.getsockname())
        self.far.settimeout(patience(10))

    def say(self, identifier: int, data: bytes, *, length: int | None = None) -> None:
        """A frame as linux/can.h has it."""
        self.far.send(struct.pack("=IB3x8s", identifier, len(data) if length is None else length, data))

    def close(self) -> None:
        self.near.close()
        self.far.close()


def _bound() -> socket.socket:
    made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    made.bind(("127.0.0.1", 0))
    return made
