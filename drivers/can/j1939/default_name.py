"""The gateway's default J1939 NAME."""

from __future__ import annotations

import hashlib
import socket
from pathlib import Path
from typing import Final

from drivers.can.wire.j1939.name import compose

OFF_VEHICLE_GATEWAY: Final = 28  # J1939-81 function code, valid in every industry group
NO_MANUFACTURER: Final = 0
_MACHINE: Final = Path("/etc/machine-id")


def default_name(link: str) -> int:
    """Return a default NAME that is stable across restarts and specific to this machine and link."""
    try:
        machine = _MACHINE.read_text(encoding="ascii", errors="replace").strip()
    except OSError:
        machine = socket.gethostname()
    digest = hashlib.sha256(f"{machine} {link}".encode()).digest()
    return compose(
        identity=int.from_bytes(digest[:4], "big") & 0x1FFFFF,
        manufacturer=NO_MANUFACTURER,
        function=OFF_VEHICLE_GATEWAY,
        arbitrary_address=1,
    )
