"""Where a repository is read from: a web server, a stick, or what a gateway has fetched."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final, Protocol

from gateway.fleet.errors import NotPublished, SourceUnavailable, UpdateRefused


class Source(Protocol):
    """Nothing that it delivers is trusted."""

    def read(self, path: str, bytes_max: int) -> bytes:
        """A whole file, by its path in the repository. Blocks.

        Raises `NotPublished`, `SourceUnavailable`, and `UpdateRefused` where it is longer than `bytes_max`.
        """
        ...


class FolderSource:
    """A repository in a folder that others can write. Links are not followed, and only plain files read."""

    def __init__(self, folder: Path) -> None:
        self.folder: Final = folder

    def read(self, path: str, bytes_max: int) -> bytes:
        """As `Source.read`."""
        try:
            with open(self.open_file(path), "rb") as file:
                found = os.fstat(file.fileno())
                if not stat.S_ISREG(found.st_mode):
                    raise UpdateRefused(f"{self.folder / path}: found no plain file, expected one")
                data = file.read(min(found.st_size, bytes_max) + 1)
        except FileNotFoundError:
            raise NotPublished(f"{self.folder} has no file {path}") from None
        except OSError as error:
            raise SourceUnavailable(f"{self.folder / path} cannot be read: {error.strerror}") from error
        if len(data) > bytes_max:
            raise UpdateRefused(
                f"{self.folder / path}: found more than {bytes_max:,} bytes, expected no more"
            )
        return data

    def open_file(self, path: str) -> int:
        """A descriptor, not always of a plain file. Raises `OSError` and `UpdateRefused`."""
        *folders, name = parts = path.split("/")
        if any(part in {"", ".", ".."} or "\0" in part for part in parts):
            raise UpdateRefused(f"found the path {path!r}, expected one inside the repository")
        parent = os.open(self.folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for folder in folders:
                child = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
                os.close(parent)
                parent = child
            return os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
        finally:
            os.close(parent)
