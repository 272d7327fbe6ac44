"""Snapshot files, which are written atomically. The two newest of each group are kept.

Format: `header length u32 | header (MessagePack of `Snapshot`) | state | SHA-256 of everything before`.
"""

from __future__ import annotations

import hashlib
import re
import struct
from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import Snapshot
from gateway.cluster.server.log import GroupId
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError, StorageError
from gateway.disk.filesystem import FileSystem

KEPT: Final = 2
_NAME: Final = re.compile(r"(\d+)-(\d{20})-(\d+)\.snapshot")
_LENGTH: Final = struct.Struct("<I")
_CHUNK_BYTES: Final = 1 << 20
_HASH_BYTES: Final = 32
_HEADER: Final = msgspec.msgpack.Decoder(Snapshot)


class NewSnapshot(msgspec.Struct, frozen=True):
    """A snapshot that is written in chunks, so that a large state is never in memory twice."""

    header: Snapshot
    state: Iterable[bytes]

    def chunks(self) -> Iterator[bytes]:
        """Yield the content of the file. This consumes `state`."""
        header = msgspec.msgpack.encode(self.header)
        digest = hashlib.sha256()
        for chunk in chain((_LENGTH.pack(len(header)) + header,), self.state):
            digest.update(chunk)
            yield chunk
        yield digest.digest()


def encode_snapshot(snapshot: Snapshot, state: bytes) -> bytes:
    """Encode a snapshot. Files and transfers use the same format."""
    return b"".join(NewSnapshot(snapshot, (state,)).chunks())


def decode_snapshot(data: bytes) -> tuple[Snapshot, bytes]:
    """Return a snapshot's header and state. Raises `RemoteProtocolError` if it is corrupted."""
    header, start = check_snapshot(data)
    return header, data[start:-_HASH_BYTES]


def decode_verified_state(data: bytes) -> memoryview:
    """Return the state of an already verified snapshot, skipping the slow checksum."""
    return memoryview(data)[read_header(data)[1] : -_HASH_BYTES]


def check_snapshot(data: bytes) -> tuple[Snapshot, int]:
    """Verify the checksum; return the header and the offset of the state. Raises `RemoteProtocolError`."""
    body = memoryview(data)[:-_HASH_BYTES]
    if len(data) < _HASH_BYTES + _LENGTH.size or hashlib.sha256(body).digest() != data[-_HASH_BYTES:]:
        raise RemoteProtocolError(f"snapshot of {len(data)} bytes: checksum mismatch")
    return read_header(data)


def read_header(data: bytes) -> tuple[Snapshot, int]:
    """Return a verified snapshot's header and the offset of its state. Raises `RemoteProtocolError`."""
    (length,) = _LENGTH.unpack_from(data)
    start = _LENGTH.size + length
    try:
        header = _HEADER.decode(memoryview(data)[_LENGTH.size : start])
    except DECODE_ERRORS as error:
        raise RemoteProtocolError(
            f"snapshot of {len(data)} bytes: cannot decode the header: {error}"
        ) from error
    return header, start


class Snapshots:
    """A directory of snapshot files. Every method blocks and raises `StorageError`."""

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        self._directory: Final = directory
        self._filesystem: Final = filesystem

    def open(self) -> None:
        """Create and sync the directory.

        Call this before `newest`, because a killed process may have left an unsynced file name.
        """
        try:
            self._filesystem.make_directory(self._directory)
            self._filesystem.sync_directory(self._directory)
        except OSError as error:
            raise StorageError(f"cannot sync {self._directory}: {error}: check the disk") from error

    def save(self, group: GroupId, data: bytes | NewSnapshot) -> Snapshot:
        """Write a snapshot durably, then delete old ones.

        Raises `RemoteProtocolError` if the data is corrupted.
        """
        if isinstance(data, NewSnapshot):
            snapshot, chunks = data.header, data.chunks()
        else:
            snapshot, chunks = check_snapshot(data)[0], iter((data,))
        path = self._directory / f"{group}-{snapshot.index:020d}-{snapshot.term}.snapshot"
        unfinished = path.with_suffix(".tmp")
        filesystem = self._filesystem
        try:
            filesystem.make_directory(self._directory)
            names = filesystem.listdir(self._directory)
            if path.name in names:
                # the process that wrote it may have been killed before syncing
                filesystem.sync_directory(self._directory)
                return snapshot
            if unfinished.name in names:
                filesystem.unlink(unfinished)
            file = filesystem.create(unfinished)
            try:
                for chunk in chunks:
                    for start in range(0, len(chunk), _CHUNK_BYTES):
                        file.append(chunk[start : start + _CHUNK_BYTES])
                file.fdatasync()
            finally:
                file.close()
            filesystem.rename(unfinished, path)
            filesystem.sync_directory(self._directory)
            for name in self._names(group)[KEPT:]:
                filesystem.unlink(self._directory / name)
        except OSError as error:
            raise StorageError(f"cannot write {path}: {error}") from error
        return snapshot

    def newest(self, group: GroupId) -> bytes | None:
        """Return a group's newest intact snapshot, or None."""
        for name in self._names(group):
            path = self._directory / name
            try:
                file = self._filesystem.open_read(path)
                try:
                    data = file.pread(file.size(), 0)
                finally:
                    file.close()
                check_snapshot(data)
            except RemoteProtocolError:
                continue  # corrupted: fall back to the previous one
            except OSError as error:
                raise StorageError(f"cannot read {path}: {error}") from error
            return data
        return None

    def _names(self, group: GroupId) -> list[str]:
        """Return the names of a group's snapshot files, newest first."""
        try:
            names = self._filesystem.listdir(self._directory)
        except FileNotFoundError:
            return []
        except OSError as error:
            raise StorageError(f"cannot read {self._directory}: {error}") from error
        indexed_names = [
            (int(match[2]), name)
            for name in names
            if (match := _NAME.fullmatch(name)) and int(match[1]) == group
        ]
        return [name for _, name in sorted(indexed_names, reverse=True)]
