"""The content of objects and files. What another site lacks of it goes there before the key does."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import ClassVar, Final, Protocol

import msgspec

from gateway.cluster.storage.entries import Details
from gateway.cluster.storage.objects.chunk_files import DIGEST_BYTES, digest_of
from gateway.cluster.storage.sites.changes.files import FileStore, FileTransfer, file_of
from gateway.cluster.storage.sites.changes.records import Content, has_content
from gateway.cluster.storage.sites.ports import SiteLines, SiteRefused, SiteRequest, Urgency
from gateway.core.errors import GatewayError

DIGESTS_MAX: Final = 4096  # in one question
FILES_AT_ONCE: Final = 16  # for which a site is asked
WITHIN_S: Final = 120.0  # for a chunk
_details: Final = msgspec.msgpack.Decoder(Details).decode


class ChunkStore(Protocol):
    """Where a site has the chunks of objects: `Replicas`."""

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Have these kept for an object to come; those that are nowhere."""
        ...

    async def read(self, digest: bytes) -> bytes | None:
        """None where no member that answers has it."""
        ...

    async def keep(self, digest: bytes, data: bytes) -> object:
        """Return once it is durable."""
        ...


class Lacking(msgspec.Struct, frozen=True, array_like=True):
    """Digests, one behind the other."""

    digests: bytes


class Lacks(SiteRequest, frozen=True, array_like=True):
    """Which of these chunks are not there."""

    answer: ClassVar = Lacking
    digests: bytes


class ChunkStored(msgspec.Struct, frozen=True, array_like=True):
    """It is durable."""


class Keep(SiteRequest, frozen=True, array_like=True):
    """A chunk of an object to come."""

    answer: ClassVar = ChunkStored
    data: bytes


class ChunkExchange:
    """Between this site and others."""

    def __init__(self, chunks: ChunkStore, lines: SiteLines, files: FileStore | None = None) -> None:
        self._chunks: Final = chunks
        self._lines: Final = lines
        self.files: Final = FileTransfer(files, lines)

    async def bring(
        self,
        site: str,
        contents: Collection[Content],
        urgency: Urgency,
        *,
        count: Callable[[int], None] = lambda _size: None,
        has_files: bool = True,
    ) -> None:
        """Transfer what a site lacks of these. Raises `GatewayError`; what has arrived stays there.

        `count` gets the size of each piece that is sent. `has_files`: whether its release receives files.
        """
        for digest in await self._lacking(site, contents, urgency):
            data = await self._chunks.read(digest)
            if data is None:
                raise LostChunk(f"no member that answers has the chunk {digest.hex()}")
            await self._lines.ask(site, Keep(data), urgency=urgency, within_s=WITHIN_S)
            count(len(data))
        for file in filter(None, map(file_of, contents)):
            if not has_files:
                raise GatewayError(
                    f"{site} runs an older release, which does not receive files; upgrade {site}"
                )
            await self.files.bring(site, file, urgency, count)

    async def _lacking(self, site: str, contents: Collection[Content], urgency: Urgency) -> list[bytes]:
        digests = list(dict.fromkeys(digest for content in contents for digest in chunks_of(content)))
        found: list[bytes] = []
        for at in range(0, len(digests), DIGESTS_MAX):
            asked = b"".join(digests[at : at + DIGESTS_MAX])
            lacking = await self._lines.ask(site, Lacks(asked), urgency=urgency, within_s=WITHIN_S)
            found += _split(lacking.digests)
        return found

    async def without_content(
        self, site: str, contents: Mapping[bytes, Content], *, has_files: bool = True
    ) -> list[bytes]:
        """The keys of which a site lacks chunks or a file, or cannot tell. Raises `SiteSilent`."""
        contents = {key: content for key, content in contents.items() if has_content(content)}
        objects = {key: content for key, content in contents.items() if _of_object(content)}
        try:
            lacking = set(await self._lacking(site, objects.values(), Urgency.NORMAL))
            found = [key for key, content in objects.items() if not lacking.isdisjoint(chunks_of(content))]
        except SiteRefused:
            found = list(objects)
        files = [(key, file) for key, content in contents.items() if has_files and (file := file_of(content))]
        for at in range(0, len(files), FILES_AT_ONCE):
            some = files[at : at + FILES_AT_ONCE]
            answers = await asyncio.gather(*[self.files.is_at(site, file) for _, file in some])
            found += [key for (key, _), is_there in zip(some, answers, strict=True) if not is_there]
        return found

    async def is_here(self, contents: Collection[Content]) -> bool:
        """Whether this site has all chunks and files of these. Raises `GatewayError`."""
        digests = [digest for content in contents for digest in chunks_of(content)]
        if digests and await self._chunks.claim(digests):
            return False
        return all([await self.files.is_here(file) for file in filter(None, map(file_of, contents))])

    async def hear_lacks(self, _site: str, lacks: Lacks) -> Lacking:
        """Answers `Lacks`."""
        digests = list(_split(lacks.digests))
        missing = await self._chunks.claim(digests)
        return Lacking(b"".join(digest for digest in digests if digest in missing))

    async def hear_keep(self, _site: str, keep: Keep) -> ChunkStored:
        """Answers `Keep`."""
        await self._chunks.keep(digest_of(keep.data), keep.data)
        return ChunkStored()


class LostChunk(GatewayError):
    """An object cannot be sent."""


def chunks_of(content: Content) -> Iterator[bytes]:
    """Digests of what an object consists of; nothing for a value."""
    details = _of_object(content)
    if details is not None and details.manifest is not None:
        yield from _split(details.manifest.chunks)


def locked_until_ms(content: Content) -> int:
    """Before which nobody may replace an object; 0 for no such time, and for values."""
    details = _of_object(content)
    return 0 if details is None else details.locked_until_ms


def _of_object(content: Content) -> Details | None:
    is_object = content.value is not None and content.value.startswith(b"object of ") and content.details
    return _details(content.details) if is_object else None


def _split(digests: bytes) -> Iterator[bytes]:
    for at in range(0, len(digests), DIGEST_BYTES):
        yield digests[at : at + DIGEST_BYTES]
