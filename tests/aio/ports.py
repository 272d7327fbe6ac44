"""Serial ports for tests: pseudo-terminals whose name survives unplugging, like those in
/dev/serial/by-id.
"""

from __future__ import annotations

import os
import pty
import tty
from pathlib import Path


class Port:
    """A pseudo-terminal. The code under test opens `path`, and the test uses the other end."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.far = -1
        self._near = -1
        self.plug()

    def plug(self) -> None:
        """Simulate plugging in an adapter: create a new device under the same name."""
        self.far, self._near = pty.openpty()
        tty.setraw(self._near)
        os.set_blocking(self.far, False)
        self.path.unlink(missing_ok=True)
        self.path.symlink_to(os.ttyname(self._near))

    def unplug(self) -> None:
        """Remove the device and its name, even if it is open."""
        self.path.unlink(missing_ok=True)
        for fd in (self.far, self._near):
            if fd >= 0:
                os.close(fd)
        self.far = self._near = -1

    def receive(self) -> bytes:
        """Return the data written to the port since the last call."""
        try:
            return os.read(self.far, 65536)
        except BlockingIOError:
            return b""

    def send(self, data: bytes) -> None:
        """Send data to the code under test."""
        assert os.write(self.far, data) == len(data)
