"""Tracks the chunks that an application has uploaded but not committed, and bounds their disk space.

An application with a quota may have as many pending bytes at one member as it may store. A new upload
displaces the chunks of uploads that have ended without a commit. If that does not free enough space, the
upload is rejected.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import msgspec

from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.cluster.storage.objects.disk import DISCARDABLE_MAX
from gateway.cluster.storage.objects.replicas import Holder, Replicas

BLOCK_BYTES: Final = 4096  # the minimum disk space that a file occupies


class Upload(msgspec.Struct, eq=False):
    """One stream of uploaded chunks."""

    application: str
    is_open: bool = True


class _Chunk(msgspec.Struct, eq=False):
    upload: Upload
    size: int
    holders: Sequence[Holder] = ()


class _Account(msgspec.Struct):
    """The pending chunks of one application by digest, oldest first, and their total size."""

    chunks: dict[bytes, _Chunk] = {}
    size: int = 0

    def add(self, digest: bytes, chunk: _Chunk) -> None:
        self.chunks[digest] = chunk
        self.size += chunk.size

    def pop(self, digest: bytes) -> Sequence[Holder]:
        chunk = self.chunks.pop(digest, None)
        if chunk is None:
            return ()
        self.size -= chunk.size
        return chunk.holders


class PendingChunks:
    """Stores the chunks of uploads, and tracks them in memory until they are committed."""

    def __init__(self, replicas: Replicas) -> None:
        self._replicas: Final = replicas
        self._accounts: Final[dict[str, _Account]] = {}

    @contextmanager
    def upload(self, application: str) -> Iterator[Upload]:
        """Open an upload. Its chunks are not displaced while it is open."""
        upload = Upload(application)
        try:
            yield upload
        finally:
            upload.is_open = False

    async def keep(self, upload: Upload, digest: bytes, data: bytes, *, quota_bytes: int) -> None:
        """Store a chunk. A quota of 0 is no limit. Raises `Failure`."""
        account = self._accounts.setdefault(upload.application, _Account())
        chunk = _Chunk(upload, max(len(data), BLOCK_BYTES))
        is_retry = digest in account.chunks and not account.chunks[digest].upload.is_open
        earlier_holders = account.pop(digest)
        # The extra chunk allows for rounding up to blocks.
        while quota_bytes and account.size + chunk.size > quota_bytes + CHUNK_BYTES:
            abandoned = next(
                (old for old, pending in account.chunks.items() if not pending.upload.is_open), None
            )
            if abandoned is None:
                raise await self._reject(upload, account, account.size + chunk.size, quota_bytes)
            await self._replicas.discard(abandoned, account.pop(abandoned))
        account.pop(digest)  # another stream may have sent it in the meantime
        if len(account.chunks) >= DISCARDABLE_MAX:
            account.pop(next(iter(account.chunks)))  # left to the sweep
        account.add(digest, chunk)
        chunk.holders = await self._replicas.keep(digest, data)
        if is_retry:  # otherwise the earlier attempt would keep the chunk on disk
            await self._replicas.discard(digest, earlier_holders)

    async def _reject(self, upload: Upload, account: _Account, size: int, quota_bytes: int) -> Failure:
        upload.is_open = False
        for digest in [digest for digest, pending in account.chunks.items() if pending.upload is upload]:
            await self._replicas.discard(digest, account.pop(digest))
        text = (
            f"{upload.application} has a quota of {quota_bytes} bytes, but its uploads in progress "
            f"total {size}"
        )
        return Failure(REASON_FULL, text, found=size, expected=f"at most {quota_bytes}")

    async def discard(self, application: str, digests: Iterable[bytes]) -> None:
        """Remove those of these chunks that the application has uploaded here and not committed."""
        if (account := self._accounts.get(application)) is not None:
            for digest in digests:
                await self._replicas.discard(digest, account.pop(digest))

    def mark_committed(self, application: str, digests: Iterable[bytes]) -> None:
        """Stop tracking chunks that now belong to an object."""
        if (account := self._accounts.get(application)) is not None:
            for digest in digests:
                account.pop(digest)
