"""The file that says what of a server's history is still to be read: a state, and lines that add to it."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import replace_file

SavedMark: TypeAlias = tuple[int | None, bool | int | float | str | None]
"""As `span.Mark`; a time that the server did not give is null."""


class SavedSpan(msgspec.Struct, frozen=True, omit_defaults=True):
    """As `span.Span`."""

    begin: SavedMark
    end: SavedMark | None = None


class SavedTag(msgspec.Struct, frozen=True):
    """What is missing of a tag, while it has this address."""

    address: str
    spans: tuple[SavedSpan, ...]


class Unread(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is missing of all tags of a link, by device/tag. Times `at` and `lost` are by our clock."""

    at_ns: int  # what was read since then is not taken into account
    lost_ns: int | None = None  # since when nothing came from the server; None: it was there
    tags: dict[str, SavedTag] = {}
    ends: dict[str, SavedMark] = {}  # first live values, with which the open spans of these tags ended


class UnreadFile:
    """Of one link. Every method blocks and raises StorageError."""

    def __init__(self, path: Path) -> None:
        self._path: Final = path
        self._files: Final = RealFileSystem()

    def read(self) -> Unread | None:
        """The state with everything that was added; None where there is none."""
        try:
            first, *more = self._path.read_bytes().splitlines()
            found = msgspec.json.decode(first, type=Unread)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StorageError(f"{self._path}: cannot be read: {error.strerror or error}") from error
        except ValueError as error:
            raise StorageError(f"{self._path}: is damaged: {error}") from error
        for line in more:
            try:
                added = msgspec.json.decode(line, type=Unread)
            except ValueError:
                break  # the power went while it was written, before anything relied on it
            found = msgspec.structs.replace(found, lost_ns=added.lost_ns, ends=found.ends | added.ends)
        return found

    def write(self, state: Unread) -> None:
        """In the place of everything; durable once it returns."""
        try:
            self._files.make_directory(self._path.parent)
            replace_file(self._files, self._path, msgspec.json.encode(state) + b"\n")
        except OSError as error:
            raise StorageError(f"{self._path}: cannot be written: {error.strerror or error}") from error

    def add(self, more: Unread) -> None:
        """Its `lost_ns` and its `ends` hold from now on; durable once it returns."""
        try:
            file = self._files.open(self._path)
            try:
                file.append_durably(msgspec.json.encode(more) + b"\n")
            finally:
                file.close()
        except OSError as error:
            raise StorageError(f"{self._path}: cannot be written: {error.strerror or error}") from error

    def remove(self) -> None:
        """Nothing is missing."""
        try:
            with contextlib.suppress(FileNotFoundError):
                self._files.unlink(self._path)
                self._files.sync_directory(self._path.parent)
        except OSError as error:
            raise StorageError(f"{self._path}: cannot be removed: {error.strerror or error}") from error
