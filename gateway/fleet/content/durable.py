"""Flushes many files to disk with one system call."""

from __future__ import annotations

import ctypes
import os
from pathlib import Path


def sync_file_system(folder: Path) -> None:
    """Flush all pending writes of the file system that contains `folder` to disk. Raises `OSError`.

    One syncfs(2) replaces an fsync for each of 10,000 files, which takes minutes on an SD card.
    """
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number), str(folder))
    finally:
        os.close(descriptor)
