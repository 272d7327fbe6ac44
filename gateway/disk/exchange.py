"""Whole files for others, and from them: read and written at once, off the loop."""

from __future__ import annotations

import logging
from pathlib import Path

from gateway.config.whole_file import read_whole
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import replace_file

_log = logging.getLogger("gateway.files")


def read_or_log(path: Path, size_max: int) -> bytes | None:
    """All of it; None, with the reason in the log, where it cannot be had or has more octets. Blocking."""
    try:
        return read_whole(path, size_max)
    except OSError as error:
        _log.warning("a file cannot be read", extra={"path": str(path), "reason": error.strerror})
        return None


def write_whole(folder: Path, name: str, data: bytes, folder_max: int) -> bool:
    """Replace a file of this folder, durably. Blocking.

    False, with the reason in the log, where that fails or all files there would have more than `folder_max`.
    """
    path, new = folder / name, folder / f".{name}.part"
    try:
        others = sum(one.stat().st_size for one in folder.iterdir() if one not in {path, new})
        if others + len(data) > folder_max:
            _log.warning("a file has no room", extra={"path": str(path), "bytes_max": folder_max})
            return False
        replace_file(RealFileSystem(), path, data, by_way_of=new)
    except OSError as error:
        _log.warning("a file cannot be written", extra={"path": str(path), "reason": error.strerror})
        return False
    return True
