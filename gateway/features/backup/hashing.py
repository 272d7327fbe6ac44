"""Streams that count and hash the bytes of a backup file as they are written or read."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable
from typing import Final, TypeAlias

CHUNK_BYTES: Final = 1 << 18
ReadAt: TypeAlias = Callable[[int, int], bytes]
"""A function that takes (size, offset) and returns the bytes at that offset."""


class HashingWriter:
    """An output stream that tracks the size and SHA-256 digest of the data written."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self.size = 0
        self.digest: Final = hashlib.sha256()
        self._write: Final = write

    def write(self, data: bytes) -> int:
        """Write all of `data` and return its length."""
        self._write(data)
        self.digest.update(data)
        self.size += len(data)
        return len(data)


class HashingReader:
    """An input stream that reads a file from `offset` to `end` and hashes the data.

    `digest` must already include the bytes before `offset`.
    """

    def __init__(self, read_at: ReadAt, offset: int, end: int, digest: hashlib._Hash) -> None:
        self.digest: Final = digest
        self.offset = offset  # current read position in the file
        self._read_at: Final = read_at
        self._end: Final = end

    def read(self, size: int = -1) -> bytes:
        """Read at most `size` bytes. Return empty bytes at the end."""
        left = self._end - self.offset
        data = self._read_at(min(CHUNK_BYTES, left if size < 0 else min(size, left)), self.offset)
        self.offset += len(data)
        self.digest.update(data)
        return data

    def drain(self) -> None:
        """Read and hash the remaining bytes."""
        while self.read(CHUNK_BYTES):
            pass


def write_all(descriptor: int, data: bytes) -> None:
    """Write all of `data` to a file descriptor, continuing after partial writes."""
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view) :]


def read_at_offset(descriptor: int, size: int, offset: int) -> bytes:
    """Call `os.pread`, with the argument order of `ReadAt`."""
    return os.pread(descriptor, size, offset)
