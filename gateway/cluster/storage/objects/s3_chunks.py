"""Chunks of objects in an S3 store of the site, which all gateways share. Blocking.

The name of a chunk has the day on which somebody last counted on it. Who counts on an old one renames it to
today, and only names of days long gone are removed: so no gateway removes what another one just kept.
"""

from __future__ import annotations

import re
from typing import Final

from gateway.cluster.storage.objects.chunk_files import ChunkFiles, DamagedChunk, digest_of
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from gateway.core.clock import Clock

_NAME: Final = re.compile(r"([0-9a-f]{64})\.[0-9]+")
DAY_S: Final = 86_400
TRIES: Final = 3  # another gateway may rename a chunk meanwhile


class S3Chunks:
    """As `ChunkFiles`. What is in `before`, the files of this gateway, is read too, until it was moved."""

    def __init__(self, bucket: S3Bucket, *, cluster: str, before: ChunkFiles, clock: Clock) -> None:
        self._bucket: Final = bucket
        self._root: Final = f"{cluster}/chunks"
        self._clock: Final = clock
        self.before: Final = before

    def begin(self) -> None:
        """The store may answer later."""
        self.before.begin()

    def close(self) -> None:
        """Once no thread asks any more."""
        self._bucket.close()

    def keep(self, digest: bytes, data: bytes) -> None:
        """Have a chunk durable."""
        self._bucket.put(self._today(digest), data)
        self._remove_older(digest)

    def read(self, digest: bytes, *, checked: bool = True) -> bytes | None:
        """As `ChunkFiles.read`."""
        data = self._bucket.get(self._today(digest))
        for _ in range(TRIES):
            if data is not None or not (names := self._names(digest)):
                break
            data = self._bucket.get(names[-1])
        if data is None:
            return self.before.read(digest, checked=checked)
        if checked and digest_of(data) != digest:
            raise DamagedChunk(f"{digest.hex()}: the S3 store gives back other bytes than were written")
        return data

    def digests(self, folders: range) -> set[bytes]:
        """Of the chunks whose first byte is one of these."""
        found = self.before.digests(folders)
        for name in self._bucket.names(f"{self._root}/", after=f"{self._root}/{folders[0]:02x}/"):
            digest = _digest_of(name)
            if digest and digest[0] > folders[-1]:
                break
            if digest:
                found.add(digest)
        return found

    def has(self, digest: bytes) -> bool:
        """Whether there is one, good or damaged."""
        return bool(self._names(digest)) or self.before.has(digest)

    def touch(self, digest: bytes) -> bool:
        """Somebody counts on a chunk; False where there is none."""
        today = self._today(digest)
        for _ in range(TRIES):
            names = self._names(digest)
            if today in names:
                return True
            if names and self._bucket.copy(names[-1], today):
                self._remove_older(digest)
                return True
        return self.before.touch(digest)

    def age_s(self, digest: bytes, *, now_ns: int) -> float:
        """Since the end of the day on which somebody last counted on it; 0 where there is none."""
        names = self._names(digest)
        if not names:
            return self.before.age_s(digest, now_ns=now_ns)
        return max(0.0, now_ns / 1e9 - (_day_of(names[-1]) + 1) * DAY_S)

    def remove(self, digest: bytes) -> None:
        """Nobody needs it. Names of today and yesterday stay: another gateway may just have counted on it."""
        for name in self._names(digest):
            if _day_of(name) < self._day() - 1:
                self._bucket.remove(name)
        self.before.remove(digest)

    def move(self, digest: bytes) -> None:
        """From the files of this gateway to the store. Raises `DamagedChunk` too."""
        data = self.before.read(digest)
        if data is not None:
            self.keep(digest, data)
            self.before.remove(digest)

    def _remove_older(self, digest: bytes) -> None:
        for name in self._names(digest):
            if _day_of(name) < self._day():
                self._bucket.remove(name)

    def _day(self) -> int:
        return self._clock.wall_ns() // 1_000_000_000 // DAY_S

    def _today(self, digest: bytes) -> str:
        return f"{self._prefix(digest)}{self._day():06d}"

    def _prefix(self, digest: bytes) -> str:
        return f"{self._root}/{digest[0]:02x}/{digest.hex()}."

    def _names(self, digest: bytes) -> list[str]:
        """Oldest first."""
        return [
            name for name in self._bucket.names(self._prefix(digest)) if name.rpartition(".")[2].isdecimal()
        ]


def _digest_of(name: str) -> bytes:
    """Empty for what somebody else put there."""
    found = _NAME.fullmatch(name.rpartition("/")[2])
    return b"" if found is None else bytes.fromhex(found[1])


def _day_of(name: str) -> int:
    return int(name.rpartition(".")[2])
