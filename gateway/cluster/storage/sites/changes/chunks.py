"""Transfer the content of objects and files. Content that another site lacks is sent before its key."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import nullcontext
from typing import ClassVar, Final, Protocol

import msgspec

from gateway.cluster.storage.entries import Details, decode_details, digests_of
from gateway.cluster.storage.objects.chunk_files import digest_of
from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.sites.changes.files import FileStore, FileTransfer, file_of
from gateway.cluster.storage.sites.changes.records import Content, has_content
from gateway.cluster.storage.sites.ports import SiteLines, SiteRejectedError, SiteRequest, Urgency
from gateway.core.errors import GatewayError

DIGESTS_MAX: Final = 4096  # maximum number of digests per request
FILES_AT_ONCE: Final = 16  # files whose presence at a site is queried concurrently
CHUNK_TIMEOUT_S: Final = 120.0  # timeout for one chunk


class ChunkStore(Protocol):
    """A site's storage for the chunks of objects. Implemented by `Replicas`."""

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Reserve the chunks for an upcoming object, and return the digests of those that are missing."""
        ...

    async def read(self, digest: bytes) -> bytes | None:
        """Return a chunk, or None if no reachable member has it."""
        ...

    async def keep(self, digest: bytes, data: bytes) -> object:
        """Store a chunk, and return once it is durable."""
        ...


class MissingChunks(msgspec.Struct, frozen=True, array_like=True):
    """The response to `Lacks`: the concatenated digests of the missing chunks."""

    digests: bytes


class Lacks(SiteRequest, frozen=True, array_like=True):
    """A request for which of these chunks the receiving site is missing."""

    answer: ClassVar = MissingChunks
    digests: bytes


class ChunkStored(msgspec.Struct, frozen=True, array_like=True):
    """The acknowledgement that a chunk is stored durably."""


class Keep(SiteRequest, frozen=True, array_like=True):
    """A request to store a chunk of an object whose key will follow."""

    answer: ClassVar = ChunkStored
    data: bytes


class ChunkExchange:
    """Transfers chunks and files between this site and others."""

    def __init__(
        self,
        chunks: ChunkStore,
        lines: SiteLines,
        files: FileStore | None = None,
        needs: ChunkNeeds | None = None,
    ) -> None:
        self._needs: Final = needs
        self._chunks: Final = chunks
        self._lines: Final = lines
        self.files: Final = FileTransfer(files, lines)

    async def send_missing(
        self,
        site: str,
        contents: Collection[Content],
        urgency: Urgency,
        *,
        count: Callable[[int], None] = lambda _size: None,
    ) -> None:
        """Send a site the chunks and files of `contents` that it lacks.

        `count` is called with the size of each piece sent. Raises `GatewayError`; data that has already
        arrived stays there.
        """
        chunks = b"".join(digest for content in contents for digest in chunks_of(content))
        with nullcontext() if self._needs is None else self._needs.holding(chunks):
            for digest in await self._missing_chunks(site, contents, urgency):
                data = await self._chunks.read(digest)
                if data is None:
                    raise LostChunkError(f"chunk {digest.hex()} is not on any reachable member")
                await self._lines.request(site, Keep(data), urgency=urgency, within_s=CHUNK_TIMEOUT_S)
                count(len(data))
        for file in filter(None, map(file_of, contents)):
            await self.files.send_missing(site, file, urgency, count)

    async def _missing_chunks(
        self, site: str, contents: Collection[Content], urgency: Urgency
    ) -> list[bytes]:
        digests = list(dict.fromkeys(digest for content in contents for digest in chunks_of(content)))
        missing: list[bytes] = []
        for at in range(0, len(digests), DIGESTS_MAX):
            batch = b"".join(digests[at : at + DIGESTS_MAX])
            response = await self._lines.request(
                site, Lacks(batch), urgency=urgency, within_s=CHUNK_TIMEOUT_S
            )
            missing += digests_of(response.digests)
        return missing

    async def without_content(self, site: str, contents: Mapping[bytes, Content]) -> list[bytes]:
        """Return the keys whose chunks or file a site lacks or cannot confirm.

        Raises `SiteUnreachableError`.
        """
        contents = {key: content for key, content in contents.items() if has_content(content)}
        objects = {key: content for key, content in contents.items() if _object_details(content)}
        try:
            missing_chunks = set(await self._missing_chunks(site, objects.values(), Urgency.NORMAL))
            keys = [
                key for key, content in objects.items() if not missing_chunks.isdisjoint(chunks_of(content))
            ]
        except SiteRejectedError:
            keys = list(objects)
        files = [(key, file) for key, content in contents.items() if (file := file_of(content))]
        for at in range(0, len(files), FILES_AT_ONCE):
            batch = files[at : at + FILES_AT_ONCE]
            results = await asyncio.gather(*[self.files.is_at(site, file) for _, file in batch])
            keys += [key for (key, _), is_there in zip(batch, results, strict=True) if not is_there]
        return keys

    async def is_here(self, contents: Collection[Content], *, are_stored: bool = False) -> bool:
        """Return whether this site has all chunks and files of `contents`. Raises `GatewayError`.

        `are_stored` says that their keys are in the store already, so that nothing has to be reserved.
        """
        digests = [digest for content in contents for digest in chunks_of(content)]
        if not are_stored:
            self._reserve(digests)
        for at in range(0, len(digests), DIGESTS_MAX):
            if await self._chunks.claim(digests[at : at + DIGESTS_MAX]):
                return False
        return all([await self.files.is_here(file) for file in filter(None, map(file_of, contents))])

    async def is_intact(self, content: Content) -> bool:
        """Return whether this site has a key's file, or can read its chunks. Raises `GatewayError`."""
        for digest in chunks_of(content):
            if await self._chunks.read(digest) is None:
                return False
        return (file := file_of(content)) is None or await self.files.is_here(file)

    async def handle_lacks(self, _site: str, request: Lacks) -> MissingChunks:
        """Handle a `Lacks` request."""
        digests = list(digests_of(request.digests))
        self._reserve(digests)
        missing = await self._chunks.claim(digests)
        return MissingChunks(b"".join(digest for digest in digests if digest in missing))

    async def handle_keep(self, _site: str, request: Keep) -> ChunkStored:
        """Handle a `Keep` request."""
        self._reserve([digest := digest_of(request.data)])
        await self._chunks.keep(digest, request.data)
        return ChunkStored()

    def _reserve(self, digests: Sequence[bytes]) -> None:
        if self._needs is not None:
            self._needs.reserve(digests)


class LostChunkError(GatewayError):
    """An object cannot be sent because one of its chunks is unavailable."""


def chunks_of(content: Content) -> Iterator[bytes]:
    """Yield the digests of an object's chunks. Yields nothing for a plain value."""
    details = _object_details(content)
    if details is not None and details.manifest is not None:
        yield from digests_of(details.manifest.chunks)


def locked_until_ms(content: Content) -> int:
    """Return the time until which an object is locked, or 0 if it has no lock or is a plain value."""
    details = _object_details(content)
    return 0 if details is None else details.locked_until_ms


def _object_details(content: Content) -> Details | None:
    is_object = content.value is not None and content.value.startswith(b"object of ") and content.details
    return decode_details(content.details) if is_object else None
