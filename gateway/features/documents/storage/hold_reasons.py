"""The small file next to the journal that lists the held queues and the reasons."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem


def read_hold_reasons(path: Path, filesystem: FileSystem) -> dict[str, str]:
    """Return the hold reason by queue name. Blocks. Raises `StorageError` if the file cannot be read."""
    data = AtomicFile(filesystem, path).read()
    try:
        return {} if data is None else msgspec.json.decode(data, type=dict[str, str])
    except msgspec.DecodeError as error:
        raise StorageError(f"{path}: {error}") from error


def write_hold_reasons(path: Path, filesystem: FileSystem, reasons: Mapping[str, str]) -> None:
    """Write the hold reasons by queue name. Blocks. Raises `StorageError`."""
    AtomicFile(filesystem, path).write(msgspec.json.encode(dict(reasons)))
