"""What the store held at some messages of the log: without them, the log would have to be kept for ever.

Two are kept. Who starts reads the log from the older one on, and so knows what changed lately.
"""

from __future__ import annotations

import base64
import hashlib
from typing import Final

import msgspec

from gateway.cluster.storage.engines.nats_link import Refused
from gateway.cluster.storage.engines.nats_log import JetStream
from gateway.core.errors import GatewayError

PART_BYTES: Final = 512 << 10  # the server's answers have them in Base64
_NONE: Final = 10037  # as the server's errors.json says it
_CHANGED: Final = frozenset({10071, 10164})


class Snapshot(msgspec.Struct, frozen=True, array_like=True):
    """Of everything up to a message of the log."""

    applied: int = 0
    size: int = 0
    sha256: bytes = b""
    parts: tuple[int, ...] = ()  # messages of the stream


class SnapshotList(msgspec.Struct, frozen=True):
    """Which there are. `number`: of the message that says so."""

    number: int
    snapshots: tuple[Snapshot, ...]  # older ones first; never none

    @property
    def newest(self) -> Snapshot:
        """Of them."""
        return self.snapshots[-1]


_decode: Final = msgspec.msgpack.Decoder(tuple[Snapshot, ...]).decode


class Snapshots:
    """In a stream of their own."""

    def __init__(self, stream: JetStream, subject: str) -> None:
        self._stream: Final = stream
        self._list: Final = f"{subject}.list"
        self._parts: Final = f"{subject}.parts"

    @staticmethod
    def subjects(subject: str) -> tuple[str, ...]:
        """Of the stream."""
        return (f"{subject}.list", f"{subject}.parts")

    async def kept(self) -> SnapshotList:
        """Before the first one: the empty store, with which the log begins."""
        await self._stream.state()  # makes it
        try:
            message = await self._stream.read(last_by_subj=self._list)
        except Refused as error:
            if error.number != _NONE:
                raise
            return SnapshotList(0, (Snapshot(),))
        return SnapshotList(message["seq"], _decode(base64.b64decode(message["data"])))

    async def load(self, snapshot: Snapshot) -> bytes:
        """Raises `Refused` where it was removed meanwhile."""
        parts = [base64.b64decode((await self._stream.read(seq=part))["data"]) for part in snapshot.parts]
        data = b"".join(parts)
        if hashlib.sha256(data).digest() != snapshot.sha256:
            raise GatewayError(f"the snapshot of message {snapshot.applied} is damaged: its SHA-256 differs")
        return data

    async def add(self, applied: int, data: bytes, kept: SnapshotList) -> SnapshotList | None:
        """`kept`: what there was before. None where somebody else was faster."""
        parts = [
            await self._stream.append(self._parts, data[first : first + PART_BYTES])
            for first in range(0, len(data), PART_BYTES)
        ]
        new = Snapshot(applied, len(data), hashlib.sha256(data).digest(), tuple(parts))
        snapshots = (kept.newest, new)
        try:
            number = await self._stream.append(
                self._list, msgspec.msgpack.encode(snapshots), after=kept.number
            )
        except Refused as error:
            if error.number not in _CHANGED:
                raise
            return None
        await self._stream.remove_before(min((*snapshots[0].parts, *parts)))
        return SnapshotList(number, snapshots)
