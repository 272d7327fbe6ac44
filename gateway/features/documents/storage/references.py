"""Tracks which spool objects the journal's records reference, and the last record that references each."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, OrderedDict
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.documents.document import Document
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.disk.state_file import AS_BYTES, StateFile


class Reference(msgspec.Struct, array_like=True, frozen=True):
    """A reference to one spool object."""

    digest: str
    position: Position  # of the last record that references the object
    size_bytes: int


class _Saved(msgspec.Struct, array_like=True, frozen=True):
    upto: Position  # later records are not included
    references: tuple[Reference, ...]


class References:
    """The referenced spool objects. For use on the owner's thread.

    The list is saved periodically. At startup, the records after the last save are read to complete it.
    """

    def __init__(self, path: Path, filesystem: FileSystem) -> None:
        self._file: Final = StateFile(
            AtomicFile(filesystem, path), AS_BYTES, consequence="a restart reads more of the stored documents"
        )
        # digest → (reference, segment index), in order of position
        self._known: OrderedDict[str, tuple[Reference, int]] = OrderedDict()
        self._bytes: Counter[int] = Counter()  # referenced bytes by segment index
        self._total_bytes = 0
        self.room_bytes = 0  # see `ReferencedFiles`
        self.leaving_bytes = 0  # see `ReferencedFiles`

    def __contains__(self, digest: object) -> bool:
        return digest in self._known

    def __len__(self) -> int:
        return len(self._known)

    def digests(self) -> set[str]:
        """Return the digests of all referenced objects."""
        return set(self._known)

    def read(self, segments: Sequence[Segment]) -> Position:
        """Load the saved references, and return the position up to which they are complete. Blocks."""
        try:
            data = self._file.load()
            saved = None if data is None else msgspec.msgpack.decode(data, type=_Saved)
        except (StorageError, msgspec.DecodeError):
            return (0, 0)  # every record is read instead
        if saved is None:
            return (0, 0)
        lasts = [segment.last for segment in segments]
        for reference in saved.references:
            offset = bisect_left(lasts, reference.position)
            if offset < len(segments) and reference.position > segments[0].after:
                self._add(reference, segments[offset].index)
        return saved.upto

    def add(self, document: Document, position: Position, segment: Segment) -> None:
        """Record that the record at `position` references this document's object. Positions must increase."""
        self._add(Reference(document.digest, position, document.size_bytes), segment.index)

    def _add(self, reference: Reference, index: int) -> None:
        self._remove(reference.digest)
        self._known[reference.digest] = reference, index
        self._bytes[index] += reference.size_bytes
        self._total_bytes += reference.size_bytes

    def _remove(self, digest: str) -> None:
        entry = self._known.pop(digest, None)
        if entry is not None:
            reference, index = entry
            self._bytes[index] -= reference.size_bytes
            self._total_bytes -= reference.size_bytes

    def release(self, upto: Position) -> list[Reference]:
        """Remove and return the references whose last record is at or before `upto`, which has
        been deleted.
        """
        released = []
        for reference, _ in self._known.values():
            if reference.position > upto:
                break
            released.append(reference)
        for reference in released:
            self._remove(reference.digest)
        return released

    def save(self, upto: Position) -> bytes:
        """Serialise the references.

        Pass the result to `write` once the records up to `upto` are committed.
        """
        return msgspec.msgpack.encode(
            _Saved(upto, tuple([reference for reference, _ in self._known.values()]))
        )

    def write(self, data: bytes) -> None:
        """Write serialised references to the file. Blocks."""
        self._file.save(data)

    def total_bytes(self) -> int:
        """Return the total size of the referenced objects. See `ReferencedFiles`."""
        return self._total_bytes

    def bytes_freed_with(self, segment: Segment) -> int:
        """Return the size of the objects whose last reference is in `segment`. See `ReferencedFiles`."""
        return self._bytes[segment.index]
