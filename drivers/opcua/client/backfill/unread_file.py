"""The file that records which parts of a server's history are still unread: a state line, then appended
updates.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.aio.environment import current_environment
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import replace_file

SavedMark: TypeAlias = tuple[int | None, bool | int | float | str | None]
"""The stored form of `span.Mark`. The time is null if the server gave none."""


class SavedSpan(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored form of `span.Span`: a gap in a tag's values."""

    begin: SavedMark
    end: SavedMark | None = None


class SavedTag(msgspec.Struct, frozen=True):
    """The unread spans of one tag. They are valid only while the tag has this address."""

    address: str
    spans: tuple[SavedSpan, ...]


class Unread(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The unread spans of a link's tags, by device/tag. `at_ns` and `lost_ns` are by the gateway's clock."""

    at_ns: int  # when this was saved; values read later are not reflected
    lost_ns: int | None = None  # when values stopped arriving; None if the server was connected
    tags: dict[str, SavedTag] = {}
    ends: dict[str, SavedMark] = {}  # the first live values, which ended the open spans of these tags


class UnreadFile:
    """The unread-history file of one link. Every method blocks and can raise StorageError."""

    def __init__(self, path: Path) -> None:
        self._path: Final = path
        self._files: Final = current_environment().filesystem

    def read(self) -> Unread | None:
        """Return the state with all updates applied, or None if there is no file."""
        try:
            first, *more = self._path.read_bytes().splitlines()
            state = msgspec.json.decode(first, type=Unread)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StorageError(f"{self._path}: cannot read: {error.strerror or error}") from error
        except ValueError as error:
            raise StorageError(f"{self._path}: file is corrupt: {error}") from error
        for line in more:
            try:
                added = msgspec.json.decode(line, type=Unread)
            except ValueError:
                break  # torn by a power failure, before anything relied on it
            state = msgspec.structs.replace(state, lost_ns=added.lost_ns, ends=state.ends | added.ends)
        return state

    def write(self, state: Unread) -> None:
        """Replace the file with `state`. The change is durable on return."""
        try:
            self._files.make_directory(self._path.parent)
            replace_file(self._files, self._path, msgspec.json.encode(state) + b"\n")
        except OSError as error:
            raise StorageError(f"{self._path}: cannot write: {error.strerror or error}") from error

    def add(self, more: Unread) -> None:
        """Append an update of `lost_ns` and `ends`. The change is durable on return."""
        try:
            file = self._files.open(self._path)
            try:
                file.append_durably(msgspec.json.encode(more) + b"\n")
            finally:
                file.close()
        except OSError as error:
            raise StorageError(f"{self._path}: cannot write: {error.strerror or error}") from error

    def remove(self) -> None:
        """Delete the file, which means that nothing is unread."""
        try:
            with contextlib.suppress(FileNotFoundError):
                self._files.unlink(self._path)
                self._files.sync_directory(self._path.parent)
        except OSError as error:
            raise StorageError(f"{self._path}: cannot remove: {error.strerror or error}") from error
