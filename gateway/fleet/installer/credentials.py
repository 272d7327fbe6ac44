"""The folder `credentials` of the configuration, which is root's although its parent is not."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from gateway.config.credentials import FOLDER, is_credential_name
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.disk.filesystem import FileSystem
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.whole import replace_file
from gateway.fleet.errors import UpdateRefused

_UNFINISHED: Final = ".unfinished"  # no credential is called so


class CredentialFolder:
    """Methods raise `OSError`, and `UpdateRefused` where something else stands in the folder's place."""

    def __init__(self, filesystem: FileSystem, home: Path, user: GatewayUser) -> None:
        """`home`: the folder of the configuration."""
        self._filesystem: Final = filesystem
        self._path: Final = home / FOLDER
        self._user: Final = user

    def read(self) -> dict[str, bytes]:
        """All of them, by name."""
        with self._opened() as folder:
            paths = sorted(folder.iterdir()) if folder.is_dir() else []
            return {
                path.name: read_whole(path, SECRET_BYTES_MAX)
                for path in paths
                if is_credential_name(path.name) and path.is_file()
            }

    def write(self, wanted: Mapping[str, bytes | None]) -> None:
        """None removes one. Each is durable, and has the old secret or the new one after a power cut."""
        found = self.read()
        with self._opened() as folder:
            for name, data in wanted.items():
                if data == found.get(name):
                    continue
                if data is None:
                    self._filesystem.unlink(folder / name)
                    self._filesystem.sync_directory(folder)
                else:
                    self._filesystem.make_directory(folder)
                    replace_file(
                        self._filesystem, folder / name, data, mode=0o600, by_way_of=folder / _UNFINISHED
                    )

    @contextlib.contextmanager
    def _opened(self) -> Iterator[Path]:
        """Root works only in a folder that is his alone, and holds it open so that nobody swaps it."""
        with contextlib.ExitStack() as stack:
            with self._user.acting():
                try:
                    descriptor = os.open(self._path, os.O_PATH | os.O_NOFOLLOW | os.O_DIRECTORY)
                except (FileNotFoundError, NotADirectoryError):  # a link is none
                    descriptor = None
            if descriptor is not None:
                stack.callback(os.close, descriptor)
                found = os.fstat(descriptor)
                if self._user.is_another and found.st_uid == 0 and not found.st_mode & 0o077:
                    yield Path(f"/proc/self/fd/{descriptor}")
                    return
            with self._user.acting():
                try:
                    yield self._path
                except PermissionError as error:
                    raise UpdateRefused(
                        f"{self._path}: {error.strerror}; expected a folder of the gateway's user, or one "
                        f"that only root can open: `sudo chmod 700 {self._path}`"
                    ) from error
