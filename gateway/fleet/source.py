"""The sources from which a repository is read: a web server, a USB stick, or a gateway's own downloads."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final, Protocol

from gateway.fleet.errors import NotPublishedError, SourceUnavailableError, UpdateRejectedError


class Source(Protocol):
    """A source of repository files. Nothing that it returns is trusted."""

    def read(self, path: str, bytes_max: int) -> bytes:
        """Return the whole file at a path in the repository. This call blocks.

        Raises `NotPublishedError` or `SourceUnavailableError`. Raises `UpdateRejectedError` if the file is
        longer than
        `bytes_max`.
        """
        ...


class FolderSource:
    """A repository in a folder that others can write.

    Links are not followed, and only regular files are read.
    """

    def __init__(self, folder: Path) -> None:
        self.folder: Final = folder

    def read(self, path: str, bytes_max: int) -> bytes:
        """Return the whole file at a path in the repository. See `Source.read`."""
        try:
            with open(self.open_file(path), "rb") as file:
                status = os.fstat(file.fileno())
                if not stat.S_ISREG(status.st_mode):
                    raise UpdateRejectedError(f"{self.folder / path}: not a regular file")
                data = file.read(min(status.st_size, bytes_max) + 1)
        except FileNotFoundError:
            raise NotPublishedError(f"{self.folder} has no file {path}") from None
        except OSError as error:
            raise SourceUnavailableError(f"cannot read {self.folder / path}: {error.strerror}") from error
        if len(data) > bytes_max:
            raise UpdateRejectedError(
                f"{self.folder / path}: found more than {bytes_max:,} bytes, expected at most that size"
            )
        return data

    def open_file(self, path: str) -> int:
        """Open a path without following links, and return the descriptor, which need not be a regular file's.

        Raises `OSError` or `UpdateRejectedError`.
        """
        *folders, name = parts = path.split("/")
        if any(part in {"", ".", ".."} or "\0" in part for part in parts):
            raise UpdateRejectedError(f"found the path {path!r}, expected one inside the repository")
        parent = os.open(self.folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for folder in folders:
                child = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
                os.close(parent)
                parent = child
            return os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
        finally:
            os.close(parent)
