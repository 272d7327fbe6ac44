"""Which queues hand out nothing, and why: a small file beside the log."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile


def read_held(path: Path, filesystem: FileSystem) -> dict[str, str]:
    """Queue → reason. Blocking. Raises `StorageError` where that cannot be read."""
    data = WholeFile(filesystem, path).read()
    try:
        return {} if data is None else msgspec.json.decode(data, type=dict[str, str])
    except msgspec.DecodeError as error:
        raise StorageError(f"{path}: {error}") from error


def write_held(path: Path, filesystem: FileSystem, held: Mapping[str, str]) -> None:
    """Blocking. Raises `StorageError`."""
    WholeFile(filesystem, path).write(msgspec.json.encode(dict(held)))
