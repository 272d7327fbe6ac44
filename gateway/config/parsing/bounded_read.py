"""Reads user-specified files with a size limit, so that a huge or endless file cannot exhaust memory."""

from __future__ import annotations

import errno
import hashlib
import os
import select
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Final

CONFIG_BYTES_MAX: Final = 64_000_000  # a YAML file of a million short lines
TABLE_BYTES_MAX: Final = 256_000_000
SECRET_BYTES_MAX: Final = 4_000_000  # enough for keys, passwords and a system's complete CA bundle
WRITER_WAIT_S: Final = 1.0  # time allowed for a process to open the other end of a named pipe

_opener: Final[ContextVar[Callable[[str, int], int]]] = ContextVar("opener", default=os.open)


@contextmanager
def use_opener(opener: Callable[[str, int], int]) -> Iterator[None]:
    """Make this module open files with `opener` instead of `os.open`, for example with fewer rights."""
    token = _opener.set(opener)
    try:
        yield
    finally:
        _opener.reset(token)


def read_regular(path: Path, bytes_max: int = CONFIG_BYTES_MAX) -> bytes:
    """Read like `read_bounded`, for a file that is read more than once.

    Raises `OSError` for a pipe or a device.
    """
    mode = path.stat().st_mode
    if stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode):
        raise OSError(errno.EINVAL, "is a pipe or socket, not a regular file", path)
    if stat.S_ISCHR(mode) or stat.S_ISBLK(mode):
        raise OSError(
            errno.EINVAL, "is a device, not a regular file; it may block or be larger than memory", path
        )
    return read_bounded(path, bytes_max)


def read_bounded(path: Path, bytes_max: int = CONFIG_BYTES_MAX) -> bytes:
    """Return a file's content.

    Raise `OSError` on failure or if it exceeds `bytes_max`, with the reason in `strerror`.
    """
    with open(path, "rb", opener=_open_nonblocking) as file:
        first = _start_reading(file.fileno(), path)
        size = os.fstat(file.fileno()).st_size
        data = first + file.read(size + 1) if size <= bytes_max else b""
        if len(data) > size:  # a pipe, a device or a growing file; `read` allocates as much as it may return
            data += file.read(bytes_max)
    if max(size, len(data)) > bytes_max:
        raise OSError(
            errno.EFBIG, f"exceeds the size limit of {bytes_max / 1e6:g} MB for this kind of file", path
        )
    return data


def digest_of_file(path: str) -> str:
    """Return the SHA-256 hex digest of a possibly large file, such as a certificate or database, or "" if it
    is unreadable.
    """
    try:
        with open(path, "rb", opener=_open_nonblocking) as opened:
            if not stat.S_ISREG(os.fstat(opened.fileno()).st_mode):  # a pipe may never end
                return ""
            return hashlib.file_digest(opened, "sha256").hexdigest()
    except OSError:
        return ""


def _open_nonblocking(path: str, flags: int) -> int:
    """Open without waiting for the writer of a named pipe, or for the carrier of a serial port."""
    return _opener.get()(path, flags | os.O_NONBLOCK | os.O_NOCTTY)


def _start_reading(descriptor: int, path: Path) -> bytes:
    """Switch a file to blocking mode and return any bytes read while checking it.

    Raise `OSError` for a pipe without a writer.
    """
    first = b""
    if stat.S_ISFIFO(os.fstat(descriptor).st_mode):
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        if not poll.poll(WRITER_WAIT_S * 1000):
            with suppress(BlockingIOError):  # there is a writer, and it is slow
                if not (first := os.read(descriptor, 1)):
                    raise OSError(errno.ENXIO, "is a pipe without a writer", path)
    os.set_blocking(descriptor, True)
    return first
