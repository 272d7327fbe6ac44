"""Refuses state that a newer release has written, so that it is neither misread nor overwritten.

A mark holds the version of an entry of the state directory: `NAME.format` beside a file, or `.format` in a
directory. An entry without a mark has version 1. Everything here blocks.
"""

from __future__ import annotations

import glob
import os
import re
from pathlib import Path
from typing import Final

from gateway.core.errors import StorageError
from gateway.core.formats import GATEWAY, STATE_FORMATS, StateFormat
from gateway.disk.state_directory import INSTALLED_STORAGE, INSTALLED_UPDATES, is_gateway_data

_MARK: Final = ".format"
_HEAD_BYTES: Final = 40
_VERSION_FIELD: Final = re.compile(rb'[0-9a-f]{8}\n\{"version": ?(\d+)')  # after the checksum
_BY_ENTRY: Final = {entry: item for item in STATE_FORMATS.values() for entry in item.entries}
_INSTALLED: Final = {
    INSTALLED_STORAGE.name: STATE_FORMATS["storage"],
    INSTALLED_UPDATES.name: STATE_FORMATS["fleet"],
}


class NewerFormatError(StorageError, OSError):
    """An entry has a format that this release cannot read. Leave it as it is."""

    def __init__(self, path: Path, found: object, newest: int) -> None:
        reason = (
            f"found format version {found}, expected at most {newest}. A newer release has written it, and it"
            " is left unchanged: start that release again"
        )
        super().__init__(f"{path}: {reason}")
        self.strerror = reason


def mark_of(parent: Path, entry: str) -> Path:
    """Return the path of the mark of one of `StateFormat.entries`."""
    return parent / f"{entry}{_MARK}"


def check_file(path: Path) -> None:
    """Raise `NewerFormatError` if a file, or a directory that contains it, has a newer format."""
    parts = path.parts
    for depth, name in enumerate(parts):
        entry = name if depth == len(parts) - 1 else f"{name}/"
        if (item := _BY_ENTRY.get(entry)) is not None:
            _check(Path(*parts[:depth]), entry, item, path)
        elif name in _INSTALLED:
            _check(Path(*parts[:depth]), entry, _INSTALLED[name], path)


def check_part(state: Path, part: str) -> None:
    """Raise `NewerFormatError` if a service, or the whole gateway, needs an entry with a newer format."""
    for entry, item in _BY_ENTRY.items():
        if item.stops == part:
            _check(state, entry, item, state / entry)
    for name in sorted(glob.glob(f"*/{_MARK}", root_dir=state)) if part == GATEWAY else ():  # noqa: PTH207
        entry = name.removesuffix(_MARK)
        if entry not in _BY_ENTRY and is_gateway_data(entry):
            _check(state, entry, STATE_FORMATS["drivers"], state / entry)


def newer_entries(state: Path, part: str) -> list[str]:
    """Like `check_part`, but return the message for each such entry."""
    messages = []
    for entry, item in _BY_ENTRY.items():
        try:
            if item.stops == part:
                _check(state, entry, item, state / entry)
        except NewerFormatError as error:
            messages.append(str(error))
    return messages


def marked_version(parent: Path, entry: str) -> int | None:
    """Return the version in an entry's mark, or None if the mark is unreadable."""
    text = _head(mark_of(parent, entry))
    if text is None:
        return 1
    return int(text) if text.strip().isdigit() else None


def _check(parent: Path, entry: str, item: StateFormat, file: Path) -> None:
    version = marked_version(parent, entry)
    if version is None:
        raise NewerFormatError(mark_of(parent, entry), "unknown", item.versions.newest)
    if item.has_field and (field := _VERSION_FIELD.match(_head(file) or b"")):
        version = max(version, int(field[1]))
    if version > item.versions.newest:
        raise NewerFormatError(parent / entry, version, item.versions.newest)


def _head(path: Path) -> bytes | None:
    """Return the start of a file: None if there is none, and nothing if it cannot be read."""
    if not os.path.isfile(path):  # noqa: PTH113 - the owner reports an inaccessible directory
        return None
    try:
        with path.open("rb") as file:
            return file.read(_HEAD_BYTES)
    except OSError:
        return b""
