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
from gateway.disk.atomic_file import PlainFile
from gateway.disk.state_file import AS_BYTES, StateFile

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
    """The unread-history file of one link. Every method blocks. The gateway retries a failed change."""

    def __init__(self, path: Path) -> None:
        self._path: Final = path
        self._files: Final = current_environment().filesystem
        self._file: Final = StateFile(
            PlainFile(self._files, path),
            AS_BYTES,
            consequence="a restart may skip or repeat a part of the server's history",
        )
        self._lines: list[Unread] = []  # the last state that was written, and its updates

    def read(self) -> Unread | None:
        """Return the state with all updates applied, or None if there is no file. Raises StorageError."""
        if (data := self._file.load()) is None:
            return None
        try:
            first, *more = data.splitlines()
            lines = [msgspec.json.decode(first, type=Unread)]
        except ValueError as error:
            raise StorageError(f"{self._path}: is corrupt: {error}") from error
        for line in more:
            try:
                lines.append(msgspec.json.decode(line, type=Unread))
            except ValueError:
                break  # torn by a power failure, before anything relied on it
        return _merge(lines)

    def write(self, state: Unread) -> None:
        """Replace the file with `state` durably."""
        self._lines = [state]
        self._file.save(msgspec.json.encode(state) + b"\n")

    def add(self, more: Unread) -> None:
        """Append an update of `lost_ns` and `ends` durably. Call it only after `write`."""
        self._lines.append(more)
        if self._file.error or not self._append(more):
            self.write(_merge(self._lines))

    def remove(self, at_ns: int) -> None:
        """Record that nothing is unread at `at_ns`: delete the file, or else empty it."""
        self._lines = []
        self._file.discard_unsaved()
        try:
            with contextlib.suppress(FileNotFoundError):
                self._files.unlink(self._path)
                self._files.sync_directory(self._path.parent)
        except OSError:
            self.write(Unread(at_ns=at_ns))

    def _append(self, more: Unread) -> bool:
        try:
            with contextlib.closing(self._files.open(self._path)) as file:
                file.append_durably(msgspec.json.encode(more) + b"\n")
        except OSError:  # a torn line would hide all later ones
            return False
        return True


def _merge(lines: list[Unread]) -> Unread:
    ends = {tag: end for line in lines for tag, end in line.ends.items()}
    return msgspec.structs.replace(lines[0], lost_ns=lines[-1].lost_ns, ends=ends)
