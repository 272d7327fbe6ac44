"""Durable writes to real files, for callers that stream or that control how a file is opened.

For contents that fit in memory, use `gateway.disk.atomic_file.replace_file`. Everything here blocks and
raises
`OSError`.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any, BinaryIO

from gateway.disk.filesystem import RealFileSystem


def sync_file(file: IO[Any] | int) -> None:
    """Write a file or descriptor to the disk, with its buffered data, mode and owner."""
    if not isinstance(file, int):
        file.flush()
    os.fsync(file if isinstance(file, int) else file.fileno())


def write_private(path: Path, data: bytes) -> None:
    """Create and sync a file that only its owner can read. Raises `FileExistsError` if the name is taken."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(data)
        sync_file(file)


@contextlib.contextmanager
def replacing(path: Path, draft: BinaryIO, *, sync_directory: bool = True) -> Iterator[BinaryIO]:
    """Replace `path` atomically with what the block writes to `draft`, a file opened by name beside it.

    The draft is closed in any case, and removed on failure. Without `sync_directory`, a power cut may still
    bring back the old file.
    """
    try:
        with draft:
            yield draft
            sync_file(draft)
        Path(draft.name).replace(path)
    except BaseException:
        with contextlib.suppress(OSError):  # the first error is the one to report
            Path(draft.name).unlink()
        raise
    if sync_directory:
        RealFileSystem().sync_directory(path.parent)
