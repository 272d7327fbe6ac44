"""The bytes of a backup on their way to and from its file, counted and summed up."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable
from typing import Final, TypeAlias

CHUNK_BYTES: Final = 1 << 18
ReadAt: TypeAlias = Callable[[int, int], bytes]
"""(size, offset) → bytes there"""


class SummedOutput:
    """What goes to the file."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self.size = 0
        self.digest: Final = hashlib.sha256()
        self._write: Final = write

    def write(self, data: bytes) -> int:
        """All of it."""
        self._write(data)
        self.digest.update(data)
        self.size += len(data)
        return len(data)


class SummedInput:
    """A part of the file, from `offset` to `end`, as it is read; `digest` knows what stood before it."""

    def __init__(self, read_at: ReadAt, offset: int, end: int, digest: hashlib._Hash) -> None:
        self.digest: Final = digest
        self.offset = offset  # so much of the file was read
        self._read_at: Final = read_at
        self._end: Final = end

    def read(self, size: int = -1) -> bytes:
        """At most `size` bytes; empty at the end."""
        left = self._end - self.offset
        data = self._read_at(min(CHUNK_BYTES, left if size < 0 else min(size, left)), self.offset)
        self.offset += len(data)
        self.digest.update(data)
        return data

    def drain(self) -> None:
        """The rest."""
        while self.read(CHUNK_BYTES):
            pass


def write_all(descriptor: int, data: bytes) -> None:
    """However often it takes."""
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view) :]


def read_at_once(descriptor: int, size: int, offset: int) -> bytes:
    """`os.pread`, in the order of `ReadAt`."""
    return os.pread(descriptor, size, offset)
