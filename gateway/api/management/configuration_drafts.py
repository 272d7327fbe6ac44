"""Stores users' unapplied edits, so that they survive a closed tab, an expired session and a restart."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem


class Draft(msgspec.Struct, frozen=True, kw_only=True):
    """Files that were changed in the editor."""

    files: dict[str, str | None]
    based_on: dict[str, str]  # as for `NewConfiguration`
    why: str = ""


class Drafts:
    """The store of drafts, one per user. Every method blocks and raises `StorageError`."""

    def __init__(self, filesystem: FileSystem, directory: Path) -> None:
        self._filesystem: Final = filesystem
        self._directory: Final = directory

    def read(self, user: str) -> Draft | None:
        """Return the user's draft, or None if there is none."""
        data = self._file(user).read()
        return None if data is None else msgspec.json.decode(data, type=Draft)

    def save(self, user: str, draft: Draft) -> None:
        """Replace the user's draft. A draft without files deletes it."""
        if not draft.files:
            self.discard(user)
            return
        try:
            self._filesystem.make_directory(self._directory)
        except OSError as error:
            raise StorageError(f"{self._directory}: {error.strerror or error}") from error
        self._file(user).write(msgspec.json.encode(draft))

    def discard(self, user: str) -> None:
        """Delete the user's draft, if there is one."""
        self._file(user).path.unlink(missing_ok=True)

    def _file(self, user: str) -> AtomicFile:
        name = hashlib.sha256(user.encode()).hexdigest()[:32]  # a hash is a safe file name for any user name
        return AtomicFile(self._filesystem, self._directory / name)
