"""Snapshots of the store at certain positions in the log, which allow the log to be purged.

Two snapshots are kept. A starting gateway replays the log from the older one, so it also knows the recent
changes.
"""

from __future__ import annotations

import base64
import hashlib
from typing import Final

import msgspec

from gateway.cluster.storage.engines.nats_link import NatsError
from gateway.cluster.storage.engines.nats_log import JetStream
from gateway.core.errors import GatewayError

PART_BYTES: Final = 512 << 10  # leaves space for the Base64 encoding in the server's responses
_NO_MESSAGE: Final = 10037  # error codes from the server's errors.json
_WRONG_LAST_SEQUENCE: Final = frozenset({10071, 10164})


class Snapshot(msgspec.Struct, frozen=True, array_like=True):
    """A snapshot of the store after the log message with the number `applied`."""

    applied: int = 0
    size: int = 0
    sha256: bytes = b""
    parts: tuple[int, ...] = ()  # sequence numbers of the messages that hold the data


class SnapshotList(msgspec.Struct, frozen=True):
    """The list of existing snapshots. `number` is the sequence number of the message that holds the list."""

    number: int
    snapshots: tuple[Snapshot, ...]  # oldest first; never empty

    @property
    def newest(self) -> Snapshot:
        """The most recent snapshot."""
        return self.snapshots[-1]


_decode: Final = msgspec.msgpack.Decoder(tuple[Snapshot, ...]).decode


class Snapshots:
    """Storage for the snapshots, in a dedicated stream."""

    def __init__(self, stream: JetStream, subject: str) -> None:
        self._stream: Final = stream
        self._list: Final = f"{subject}.list"
        self._parts: Final = f"{subject}.parts"

    @staticmethod
    def subjects(subject: str) -> tuple[str, ...]:
        """Return the subjects of the snapshot stream."""
        return (f"{subject}.list", f"{subject}.parts")

    async def read_list(self) -> SnapshotList:
        """Return the list of stored snapshots.

        Before the first is saved, the list holds a snapshot of the empty store.
        """
        await self._stream.state()  # creates the stream if it does not exist
        try:
            message = await self._stream.read(last_by_subj=self._list)
        except NatsError as error:
            if error.number != _NO_MESSAGE:
                raise
            return SnapshotList(0, (Snapshot(),))
        return SnapshotList(message["seq"], _decode(base64.b64decode(message["data"])))

    async def load(self, snapshot: Snapshot) -> bytes:
        """Return a snapshot's data. Raises `NatsError` if the snapshot has been removed in the meantime."""
        data = b"".join([await self._read_part(part) for part in snapshot.parts])
        if hashlib.sha256(data).digest() != snapshot.sha256:
            raise GatewayError(f"the snapshot at message {snapshot.applied} is corrupt: SHA-256 mismatch")
        return data

    async def _read_part(self, number: int) -> bytes:
        return base64.b64decode((await self._stream.read(seq=number))["data"])

    async def _add_part(self, data: bytes) -> int:
        """Append a part and read it back, because the log that it replaces will be purged."""
        number = await self._stream.append(self._parts, data)
        if await self._read_part(number) != data:
            raise GatewayError(f"message {number} of the snapshots was written, but cannot be read back")
        return number

    async def add(self, applied: int, data: bytes, previous: SnapshotList) -> SnapshotList | None:
        """Store a snapshot and return the new list, or None if another gateway stored one first.

        `previous` is the list that the caller last read.
        """
        parts = [
            await self._add_part(data[first : first + PART_BYTES])
            for first in range(0, len(data), PART_BYTES)
        ]
        new = Snapshot(applied, len(data), hashlib.sha256(data).digest(), tuple(parts))
        snapshots = (previous.newest, new)
        try:
            number = await self._stream.append(
                self._list, msgspec.msgpack.encode(snapshots), after=previous.number
            )
        except NatsError as error:
            if error.number not in _WRONG_LAST_SEQUENCE:
                raise
            return None
        await self._stream.remove_before(min((*snapshots[0].parts, *parts)))
        return SnapshotList(number, snapshots)
