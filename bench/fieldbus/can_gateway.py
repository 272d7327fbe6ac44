"""`gateway run` for machines without AF_CAN: a UDP socket to `can_sender` replaces the raw CAN socket.

python -m bench.fieldbus.can_gateway PORT run SITE --state STATE
"""

from __future__ import annotations

import socket
import sys

from drivers.can.bus import network_interface, socketcan
from drivers.can.bus.network_interface import InterfaceState
from gateway.cli.main import main

CAN0 = InterfaceState(name="can0", is_up=True, kind="can", mtu=16, bitrate=500_000, state="error active")


def make_socket(_interface: str, **_options: object) -> socket.socket:
    """Return a UDP socket connected to the sender. Replaces `socketcan.make_socket`."""
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.connect(("127.0.0.1", PORT))
    udp.send(b"here")
    return udp


if __name__ == "__main__":
    PORT = int(sys.argv.pop(1))
    socketcan.make_socket = make_socket  # type: ignore[assignment]  # fewer options
    network_interface.read_interface = lambda _name: CAN0
    sys.exit(main())
