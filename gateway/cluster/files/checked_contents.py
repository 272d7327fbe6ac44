"""Reads the contents of files so that damaged bytes are never returned. Blocking; use it from one thread."""

from __future__ import annotations

import errno
import hashlib
import zlib
from collections.abc import Callable
from typing import Final

from gateway.cluster.files.contents import Contents
from gateway.cluster.wire.files import PIECE_BYTES_MAX
from gateway.core.errors import StorageError

DAMAGED: Final = ".damaged"  # the suffix of a damaged content, which is kept until it is replaced
BLOCK_BYTES: Final = 1 << 16
CACHED_FILES: Final = 128  # whose block checksums are in memory; any other file is hashed again


class CheckedContents:
    """Hashes a content before its first read, and checks each later read against checksums of its blocks.

    A damaged content is renamed, so it counts as missing and is replaced in the same way.
    Every method raises `StorageError`.
    """

    def __init__(self, contents: Contents, on_damage: Callable[[str], None]) -> None:
        """`on_damage` is called with the digest of each content that is found damaged."""
        self._contents: Final = contents
        self._on_damage: Final = on_damage
        self._checksums: Final[dict[str, list[int]]] = {}  # by digest, the least recently used first

    def verify(self, digest: str) -> bool:
        """Read a whole content, and return whether it exists and matches its digest."""
        self._checksums.pop(digest, None)
        if self._contents.size(digest) is None:
            return False
        hasher, checksums, offset = hashlib.sha256(), list[int](), 0
        while data := self._read(digest, offset, 4 * PIECE_BYTES_MAX):
            hasher.update(data)
            checksums += _checksums(data)
            offset += len(data)
        if hasher.hexdigest() != digest:
            self._mark_damaged(digest)
            return False
        if len(self._checksums) >= CACHED_FILES:
            del self._checksums[next(iter(self._checksums))]
        self._checksums[digest] = checksums
        return True

    def read(self, digest: str, offset: int, count: int) -> bytes | None:
        """Return up to `count` bytes from an offset, or None if the content is missing or damaged."""
        if self._contents.size(digest) is None or not (digest in self._checksums or self.verify(digest)):
            return None
        expected = self._checksums[digest] = self._checksums.pop(digest)
        first, skip = divmod(offset, BLOCK_BYTES)
        blocks = -(-(skip + count) // BLOCK_BYTES)
        data = self._read(digest, first * BLOCK_BYTES, blocks * BLOCK_BYTES)
        if _checksums(data) != expected[first : first + blocks]:
            self._mark_damaged(digest)
            return None
        return data[skip : skip + count]

    def _read(self, digest: str, offset: int, count: int) -> bytes:
        """Read from a content.

        An unreadable sector is treated as the end of the file, so the content fails its check.
        """
        try:
            return self._contents.read(digest, offset, count)
        except StorageError as error:
            if isinstance(error.__cause__, OSError) and error.__cause__.errno in {errno.EIO, errno.EBADMSG}:
                return b""
            raise

    def _mark_damaged(self, digest: str) -> None:
        self._checksums.pop(digest, None)
        path = self._contents.path(digest)
        with self._contents.wrap_errors():
            self._contents.filesystem.rename(path, path.with_suffix(DAMAGED))
        self._on_damage(digest)


def _checksums(data: bytes) -> list[int]:
    view = memoryview(data)
    return [zlib.crc32(view[start : start + BLOCK_BYTES]) for start in range(0, len(data), BLOCK_BYTES)]
