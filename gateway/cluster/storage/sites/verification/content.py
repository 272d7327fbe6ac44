"""Checks that a client could download an object or file at this site, by reading all of it."""

from __future__ import annotations

import hashlib
from typing import Final, Protocol

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import Details, Manifest, digests_of
from gateway.cluster.storage.objects.object_service import FileReader
from gateway.cluster.wire.files import PIECE_BYTES_MAX, FileReference


class ChunkReader(Protocol):
    """Read access to a site's chunks. Implemented by `Replicas`."""

    async def read(self, digest: bytes) -> bytes | None:
        """Return a chunk that matches its digest, or None if no reachable member has one."""
        ...


class ContentCheck:
    """Verifies objects and files by reading them in the same way as a download."""

    def __init__(self, chunks: ChunkReader, files: FileReader) -> None:
        self._chunks: Final = chunks
        self._files: Final = files

    async def is_intact(self, value: bytes, details: Details | None) -> bool:
        """Return whether the content exists and matches its digests. An ordinary value is always intact."""
        if details is not None:
            return details.manifest is None or await self._has_object(details.manifest)
        file = FileReference.of(value)
        return file is None or await self._has_file(file)

    async def _has_object(self, manifest: Manifest) -> bool:
        size, is_complete = 0, True
        for digest in digests_of(manifest.chunks):
            # Continue after a bad chunk: reading marks each damaged one, so that a repair replaces it.
            data = await self._chunks.read(digest)
            is_complete = is_complete and data is not None
            size += len(data or b"")
        return is_complete and size == manifest.size

    async def _has_file(self, file: FileReference) -> bool:
        digest, offset = hashlib.sha256(), 0
        while offset < file.size:
            try:
                data = await self._files.read_file(file, offset, min(PIECE_BYTES_MAX, file.size - offset))
            except NoAnswer:  # no member has it
                return False
            if not data:
                return False
            digest.update(data)
            offset += len(data)
        return digest.hexdigest() == file.digest
