"""The lock on a directory by which a backup asks the directory's owner to delete nothing early."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

_FLAGS: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC


@contextmanager
def locked_for_backup(directory: Path) -> Iterator[None]:
    """Hold the lock, which several backups may share. Raises `OSError`."""
    with ExitStack() as stack:
        # Without the directory there is nothing to keep, and the backup itself reports one that is denied.
        with suppress(FileNotFoundError, PermissionError):
            stack.callback(os.close, descriptor := os.open(directory, _FLAGS))
            fcntl.flock(descriptor, fcntl.LOCK_SH)
        yield


def is_locked_for_backup(directory: Path) -> bool:
    """Return whether a backup holds the lock, or may hold it. Blocks."""
    try:
        descriptor = os.open(directory, _FLAGS)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        finally:
            os.close(descriptor)
    except OSError:
        return True
    return False
