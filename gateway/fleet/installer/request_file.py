"""The file through which the agent sends requests to the installer."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.fleet.errors import FleetError, NotPublishedError
from gateway.fleet.installer.machine import Inbox, Machine
from gateway.fleet.updates.install_request import InstallRequest

REQUEST_BYTES_MAX: Final = 65_536


class RequestFile:
    """The agent's request file.

    The gateway's user owns it, so it is read and removed with that user's permissions.
    """

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._path: Final = machine.locations.request
        self._folder: Final = Inbox(self._path.parent, machine.user)

    def read(self) -> InstallRequest | None:
        """Return the request, or None if there is no file. Raises `FleetError` if the file is invalid."""
        try:
            return msgspec.json.decode(
                self._folder.read(self._path.name, REQUEST_BYTES_MAX), type=InstallRequest
            )
        except NotPublishedError:
            return None
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise FleetError(f"{self._path}: found no valid request ({error})") from error

    def peek(self) -> InstallRequest | None:
        """Like `read`, but return None for an invalid file, which is rejected later when it is processed."""
        try:
            return self.read()
        except FleetError:
            return None

    def remove(self, request: InstallRequest | None) -> None:
        """Remove the file unless the agent has replaced `request` with another one. Raises `OSError`."""
        if self.peek() != request:
            return
        with self._machine.user.acting():
            if self._path.is_symlink() or self._path.exists():
                self._machine.filesystem.unlink(self._path)
                self._machine.filesystem.sync_directory(self._path.parent)
