"""Checks and records the versions of the state's formats when the gateway starts."""

from __future__ import annotations

from pathlib import Path

from gateway.config.permissions import describe_os_error
from gateway.core.errors import StorageError
from gateway.core.formats import GATEWAY, NO_PART, STATE_FORMATS
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import FileSystem
from gateway.disk.format_marks import check_file, check_part, mark_of, marked_version, newer_entries
from gateway.disk.state_directory import JOURNAL, LOCK
from gateway.disk.written_formats import version_to_write


def open_formats(filesystem: FileSystem, state: Path, journal: Path) -> tuple[str, ...]:
    """Mark the entries that this run writes in a later version, before any of them is written. Blocks.

    Return a message for each newer entry that the gateway can run without. Raises `StorageError` for others.
    """
    check_part(state, GATEWAY)
    check_file(journal / LOCK)
    parents = {JOURNAL: journal.parent, "history": journal}
    for name, item in STATE_FORMATS.items():
        parent, version = parents.get(name, state), version_to_write(name)
        for entry in item.entries if version > 1 else ():
            if version > (marked_version(parent, entry) or version):
                _write_mark(filesystem, mark_of(parent, entry), version)
    return (*newer_entries(state, NO_PART), *newer_entries(journal, NO_PART))


def _write_mark(filesystem: FileSystem, path: Path, version: int) -> None:
    try:
        filesystem.make_directory(path.parent)
        replace_file(filesystem, path, b"%d\n" % version)
    except OSError as error:
        raise StorageError(f"{path}: cannot be written: {describe_os_error(error, 'write')}") from error
