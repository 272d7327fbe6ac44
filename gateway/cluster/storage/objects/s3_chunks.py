"""Store object chunks in the site's S3 store, which all gateways share. All calls block.

A chunk's name includes the day on which it was last used. Using an old chunk renames it to today, and only
names from long-past days are removed, so a gateway never removes a chunk that another has just stored.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable
from functools import partial
from typing import Final

from gateway.cluster.storage.objects.chunk_files import ChunkFiles, DamagedChunkError, digest_of
from gateway.cluster.storage.objects.s3_bucket import S3Bucket, probe_bucket
from gateway.core.clock import Clock
from gateway.core.errors import StorageError, StorageFull
from gateway.core.probation import Probation

_NAME: Final = re.compile(r"([0-9a-f]{64})\.[0-9]+")
DAY_S: Final = 86_400
TRIES: Final = 3  # another gateway may rename a chunk concurrently


class S3Chunks:
    """Chunk storage in S3, with the same interface as `ChunkFiles`.

    Chunks in `local_files`, this gateway's local files, remain readable until they have been moved to S3.
    """

    def __init__(
        self,
        bucket: S3Bucket,
        *,
        cluster: str,
        local_files: ChunkFiles,
        clock: Clock,
        probation: Probation | None = None,
    ) -> None:
        self.probation: Final = probation or Probation()
        self.local_writes = 0  # chunks that `keep` has also written to `local_files`
        self._bucket: Final = bucket
        self._cluster: Final = cluster
        self._root: Final = f"{cluster}/chunks"
        self._owners: Final = f"{cluster}/owners/"
        self._clock: Final = clock
        self.local_files: Final = local_files

    def prepare(self) -> None:
        """Prepare the local files. The S3 store need not be reachable yet."""
        self.local_files.prepare()

    def close(self) -> None:
        """Close the connections. Call this only when no thread is making requests."""
        self._bucket.close()

    def probe(self, member: str) -> None:
        """Raise `StorageError` unless the bucket stores, lists and returns an object."""
        probe_bucket(self._bucket, cluster=self._cluster, member=member)

    def keep(self, digest: bytes, data: bytes) -> None:
        """Store a chunk durably. On probation it is also stored locally, where a rollback finds it."""
        self._upload(digest, data)
        if self.probation.is_active:
            with contextlib.suppress(StorageFull):  # a full disk may be the reason for using S3
                self.local_files.keep(digest, data)
                self.local_writes += 1

    def _upload(self, digest: bytes, data: bytes) -> None:
        self._store(digest, lambda name: self._bucket.put(name, data))

    def _store(self, digest: bytes, write: Callable[[str], object]) -> None:
        """Give a chunk today's name with `write`, and remove its older names.

        Every write of a chunk passes here. Once this returns, the chunk was read back and found in the
        listing, so the caller may delete its own copy. An intact copy is never overwritten.
        """
        today = self._name_for_today(digest)

        def is_intact() -> bool:
            return (data := self._bucket.get(today)) is not None and digest_of(data) == digest

        is_stored = is_intact()
        if not is_stored:
            write(today)
            is_stored = is_intact()
        if not is_stored or today not in (names := self._names(digest)):
            raise StorageError(f"{today} was written to the S3 store, but cannot be read back")
        for name in names[: names.index(today)]:
            self._bucket.remove(name)

    def read(self, digest: bytes, *, checked: bool = True) -> bytes | None:  # noqa: ARG002 - see below
        """Return a chunk from the disk or else the bucket, or None. See `ChunkFiles.read`.

        The digest is always verified, because it decides which copy is returned.
        """
        try:
            data = self.local_files.read(digest)
        except DamagedChunkError:
            if (data := self._read_shared(digest)) is None:
                raise
        return self._read_shared(digest) if data is None else data

    def _read_shared(self, digest: bytes) -> bytes | None:
        names, is_damaged = [self._name_for_today(digest)], False
        for _ in range(1 + TRIES):
            for name in reversed(names):
                data = self._bucket.get(name)
                if data is not None and digest_of(data) == digest:
                    return data
                is_damaged |= data is not None
            if not (names := self._names(digest)):
                return None
        if is_damaged:
            raise DamagedChunkError(f"{digest.hex()}: content in the S3 store does not match its checksum")
        return None

    def digests(self, folders: range) -> set[bytes]:
        """Return the digests of the stored chunks whose first byte is in `folders`."""
        return self.local_files.digests(folders) | self.shared_digests(folders)

    def shared_digests(self, folders: range) -> set[bytes]:
        """Like `digests`, but only for the chunks in the bucket."""
        digests = set()
        for name in self._bucket.names(f"{self._root}/", after=f"{self._root}/{folders[0]:02x}/"):
            digest = _digest_of(name)
            if digest and digest[0] > folders[-1]:
                break
            if digest:
                digests.add(digest)
        return digests

    def has(self, digest: bytes) -> bool:
        """Return whether the chunk exists, whether intact or damaged."""
        return self.local_files.has(digest) or bool(self._names(digest))

    def touch(self, digest: bytes) -> bool:
        """Mark a chunk as used today. Return False if it does not exist."""
        names = self._names(digest)
        if not names:
            return self.local_files.touch(digest)
        if _day_of(names[-1]) < self._day():
            self._store(digest, partial(self._bucket.copy, names[-1]))
        return True

    def age_s(self, digest: bytes, *, now_ns: int) -> float:
        """Return the seconds since the end of the day on which the chunk was last used, or 0 if it does not
        exist.
        """
        names = self._names(digest)
        if not names:
            return self.local_files.age_s(digest, now_ns=now_ns)
        return max(0.0, now_ns / 1e9 - (_day_of(names[-1]) + 1) * DAY_S)

    def remove(self, digest: bytes) -> None:
        """Delete an unused chunk.

        Copies dated today or yesterday stay, since another gateway may just have used them.
        """
        for name in self._names(digest):
            if _day_of(name) < self._day() - 1:
                self._bucket.remove(name)
        self.local_files.remove(digest)

    def move(self, digest: bytes) -> bool:
        """Copy a chunk from this gateway's local files to S3, and return whether the file is gone.

        On probation, the file stays. Raises `DamagedChunkError` if neither copy is intact.
        """
        try:
            if (data := self.local_files.read(digest)) is not None:
                self._upload(digest, data)
        except DamagedChunkError:  # another member may have moved an intact copy
            if self._read_shared(digest) is None:
                raise
        if self.probation.is_active:
            return False
        self.local_files.remove(digest)
        return True

    def read_owners(self) -> dict[str, bytes]:
        """Return the records of the stores that use these chunks, by name."""
        records = {name: self._bucket.get(name) for name in self._bucket.names(self._owners)}
        return {name.removeprefix(self._owners): data for name, data in records.items() if data is not None}

    def write_owner(self, name: str, record: bytes) -> None:
        """Add or replace one of these records."""
        self._bucket.put(self._owners + name, record)

    def remove_owner(self, name: str) -> None:
        """Delete one of these records."""
        self._bucket.remove(self._owners + name)

    def _day(self) -> int:
        return self._clock.wall_ns() // 1_000_000_000 // DAY_S

    def _name_for_today(self, digest: bytes) -> str:
        return f"{self._prefix(digest)}{self._day():06d}"

    def _prefix(self, digest: bytes) -> str:
        return f"{self._root}/{digest[0]:02x}/{digest.hex()}."

    def _names(self, digest: bytes) -> list[str]:
        """Return the names under which a chunk is stored, oldest first."""
        return [
            name for name in self._bucket.names(self._prefix(digest)) if name.rpartition(".")[2].isdecimal()
        ]


def _digest_of(name: str) -> bytes:
    """Return the digest in an S3 object name, or empty bytes if the object is not a chunk."""
    matched = _NAME.fullmatch(name.rpartition("/")[2])
    return b"" if matched is None else bytes.fromhex(matched[1])


def _day_of(name: str) -> int:
    return int(name.rpartition(".")[2])
