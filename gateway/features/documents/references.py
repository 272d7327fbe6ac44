"""Which objects of the spool the records of the journal name, and the last record that names each."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, OrderedDict
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.document import Document
from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.disk.whole import WholeFile


class Reference(msgspec.Struct, array_like=True, frozen=True):
    """One object."""

    digest: str
    position: Position  # of the last record that names it
    size_bytes: int


class _Saved(msgspec.Struct, array_like=True, frozen=True):
    upto: Position  # records behind it are not taken into account
    references: tuple[Reference, ...]


class References:
    """For the owner's thread. It is saved now and then: a start reads the records behind the last save."""

    def __init__(self, path: Path, filesystem: FileSystem) -> None:
        self._file: Final = WholeFile(filesystem, path)
        self._known: OrderedDict[str, tuple[Reference, int]] = OrderedDict()  # by position; index of segment
        self._bytes: Counter[int] = Counter()  # by index of the segment
        self._total_bytes = 0
        self.room_bytes = 0  # see `ReferencedFiles`
        self.leaving_bytes = 0  # as above

    def __contains__(self, digest: object) -> bool:
        return digest in self._known

    def __len__(self) -> int:
        return len(self._known)

    def digests(self) -> set[str]:
        """Of all of them."""
        return set(self._known)

    def read(self, segments: Sequence[Segment]) -> Position:
        """What was saved; the position up to which that is complete. Blocking."""
        try:
            data = self._file.read()
            saved = None if data is None else msgspec.msgpack.decode(data, type=_Saved)
        except (StorageError, msgspec.DecodeError):
            return (0, 0)  # every record is read instead
        if saved is None:
            return (0, 0)
        lasts = [segment.last for segment in segments]
        for one in saved.references:
            place = bisect_left(lasts, one.position)
            if place < len(segments) and one.position > segments[0].after:
                self._add(one, segments[place].index)
        return saved.upto

    def add(self, document: Document, position: Position, segment: Segment) -> None:
        """A record names this object; positions rise."""
        self._add(Reference(document.digest, position, document.size_bytes), segment.index)

    def _add(self, reference: Reference, index: int) -> None:
        self._forget(reference.digest)
        self._known[reference.digest] = reference, index
        self._bytes[index] += reference.size_bytes
        self._total_bytes += reference.size_bytes

    def _forget(self, digest: str) -> None:
        known = self._known.pop(digest, None)
        if known is not None:
            reference, index = known
            self._bytes[index] -= reference.size_bytes
            self._total_bytes -= reference.size_bytes

    def release(self, upto: Position) -> list[Reference]:
        """Records up to there are gone: what only they named."""
        found = []
        for reference, _ in self._known.values():
            if reference.position > upto:
                break
            found.append(reference)
        for reference in found:
            self._forget(reference.digest)
        return found

    def save(self, upto: Position) -> bytes:
        """What `write` puts on disk once the records up to here are there."""
        return msgspec.msgpack.encode(_Saved(upto, tuple([one for one, _ in self._known.values()])))

    def write(self, data: bytes) -> None:
        """Blocking. Raises `StorageError`."""
        self._file.write(data)

    def total_bytes(self) -> int:
        """See `ReferencedFiles`."""
        return self._total_bytes

    def bytes_with(self, segment: Segment) -> int:
        """See `ReferencedFiles`."""
        return self._bytes[segment.index]
