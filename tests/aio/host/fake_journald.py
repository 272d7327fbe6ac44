"""A socket that receives log entries in place of journald."""

from __future__ import annotations

import socket
import struct
from pathlib import Path


class Journald:
    """A fake journald socket that receives log entries."""

    def __init__(self, path: Path) -> None:
        self.path = str(path)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(self.path)
        self.socket.setblocking(False)

    def entry(self) -> dict[str, str]:
        """Receive the next entry and parse it according to journald's native protocol."""
        data, fields = self.socket.recv(1 << 20), dict[str, str]()
        while data:
            head, _, data = data.partition(b"\n")
            name, equals, value = head.partition(b"=")
            if not equals:
                length = struct.unpack_from("<Q", data)[0]
                value, data = data[8 : 8 + length], data[8 + length :]
                assert data[:1] == b"\n"
                data = data[1:]
            fields[name.decode()] = value.decode()
        return fields
