"""The file by which the agent asks the installer."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.fleet.errors import FleetError, NotPublished
from gateway.fleet.install_request import InstallRequest
from gateway.fleet.installer.machine import Inbox, Machine

REQUEST_BYTES_MAX: Final = 4096


class RequestFile:
    """It belongs to the gateway's user, so it is read and removed with his rights."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._path: Final = machine.locations.request
        self._folder: Final = Inbox(self._path.parent, machine.user)

    def read(self) -> InstallRequest | None:
        """None where there is none. Raises `FleetError` where it is no request."""
        try:
            return msgspec.json.decode(
                self._folder.read(self._path.name, REQUEST_BYTES_MAX), type=InstallRequest
            )
        except NotPublished:
            return None
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise FleetError(f"{self._path}: found no request ({error})") from error

    def peek(self) -> InstallRequest | None:
        """As `read`; what is no request waits for its turn to be refused."""
        try:
            return self.read()
        except FleetError:
            return None

    def remove(self, request: InstallRequest | None) -> None:
        """Unless the agent has written another one since. Raises `OSError`."""
        if self.peek() != request:
            return
        with self._machine.user.acting():
            if self._path.is_symlink() or self._path.exists():
                self._machine.filesystem.unlink(self._path)
                self._machine.filesystem.sync_directory(self._path.parent)
