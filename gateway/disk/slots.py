"""A small value that is updated in place. After a power cut, the latest or the previous value survives."""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Final
from zlib import crc32

from gateway.disk.filesystem import File, FileSystem

_HEAD: Final = struct.Struct("<8sQII")  # magic, sequence number, body length, checksum
_MAGIC: Final = b"EGWSLOT\n"
SLOT_BYTES: Final = 256 << 10  # slot alignment; the unused part takes no disk space
BODY_BYTES_MAX: Final = SLOT_BYTES - _HEAD.size


class SlotFile:
    """A file with two slots, of which the newest valid one is current.

    Unsynced writes reuse the same slot.
    """

    def __init__(self, path: Path, *, filesystem: FileSystem) -> None:
        self._path = path
        self._filesystem = filesystem
        self._number: int | None = None  # sequence number of the latest write; None until the file is read
        self._slot = 0  # slot for the next write; the other slot is durable
        self._has_written = False  # until then, the file may have unsynced changes of an earlier process

    def read(self) -> bytes | None:
        """Return the latest value, or None if neither slot is valid. Raises `OSError`."""
        try:
            file = self._filesystem.open_read(self._path)
        except FileNotFoundError:
            self._number = 0
            return None
        try:
            slots = [_read(file, 0), _read(file, 1)]
        finally:
            file.close()
        self._number, body = max(slots)
        self._slot = 1 - slots.index(max(slots))
        return body if self._number else None

    def write(self, body: bytes, *, is_synced: bool = True) -> None:
        """Write a value of at most `BODY_BYTES_MAX` bytes. Raises `OSError`.

        With `is_synced` it is durable on return. Otherwise it survives a process exit but not a power cut.
        """
        if self._number is None:
            self.read()
        number = (self._number or 0) + 1
        try:
            file, is_new = self._filesystem.open(self._path), False
        except FileNotFoundError:
            file, is_new = self._filesystem.create(self._path), True
        try:
            if not (is_new or self._has_written):
                file.fdatasync()
            head = _HEAD.pack(_MAGIC, number, len(body), 0)
            data = _HEAD.pack(_MAGIC, number, len(body), crc32(body, crc32(head))) + body
            file.pwrite(data, self._slot * SLOT_BYTES)
            if is_synced or is_new:
                file.fdatasync()
        finally:
            file.close()
        if is_new or not self._has_written:
            self._filesystem.sync_directory(self._path.parent)
        self._number, self._has_written = number, True
        if is_synced or is_new:
            self._slot = 1 - self._slot


def _read(file: File, slot: int) -> tuple[int, bytes]:
    data = file.pread(SLOT_BYTES, slot * SLOT_BYTES)
    if len(data) < _HEAD.size:
        return 0, b""
    magic, number, length, check = _HEAD.unpack_from(data)
    body = data[_HEAD.size : _HEAD.size + length]
    if magic != _MAGIC or len(body) != length:
        return 0, b""
    is_sound = crc32(body, crc32(_HEAD.pack(magic, number, length, 0))) == check
    return (int(number), body) if is_sound else (0, b"")
