"""Transfers the content of files (`gateway cluster put --file`) piece by piece, resuming after a cut."""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar, Final, Protocol, runtime_checkable

import msgspec

from gateway.cluster.storage.sites.changes.records import Content
from gateway.cluster.storage.sites.ports import SiteLines, SiteRefused, SiteRequest, Urgency
from gateway.cluster.wire.files import PIECE_BYTES_MAX, FileReference
from gateway.core.errors import GatewayError

WITHIN_S: Final = 120.0  # for a piece, and for the members to copy the file after the last one
SETBACKS_MAX: Final = 3  # answers without progress, until the file is retried later


@runtime_checkable
class FileStore(Protocol):
    """Where a site has the content of files. Both methods raise `GatewayError`."""

    async def read_file(self, reference: FileReference, offset: int, count: int, /) -> bytes:
        """Up to `count` bytes from an offset."""
        ...

    async def keep_file(self, reference: FileReference, offset: int, data: bytes, /) -> int | None:
        """Append a piece if it fits. Returns the next offset, or None once the whole file is durable."""
        ...


class FileProgress(msgspec.Struct, frozen=True, array_like=True):
    """Where the next piece begins; None if the file is complete."""

    offset: int | None


class KeepFilePiece(SiteRequest, frozen=True, array_like=True):
    """A piece of a file. Without data it only asks how much is there."""

    answer: ClassVar = FileProgress
    digest: str
    size: int
    offset: int = 0
    data: bytes = b""


def file_of(content: Content) -> FileReference | None:
    """The file that a key stands for. A value with details was written by an application, and is text."""
    return None if content.details else FileReference.of(content.value)


class FileTransfer:
    """Both ends of it."""

    def __init__(self, files: FileStore | None, lines: SiteLines) -> None:
        """`files`: None if the store of this site cannot hold files."""
        self._files: Final = files
        self._lines: Final = lines

    async def is_at(self, site: str, file: FileReference) -> bool:
        """Whether a site has the whole file. Raises `SiteSilent`."""
        try:
            return await self._send(site, KeepFilePiece(file.digest, file.size), Urgency.NORMAL) is None
        except SiteRefused:
            return False

    async def is_here(self, file: FileReference) -> bool:
        """Whether this site has the whole file. Raises `GatewayError`."""
        return await self._store().keep_file(file, 0, b"") is None

    async def bring(
        self, site: str, file: FileReference, urgency: Urgency, count: Callable[[int], None]
    ) -> None:
        """Send what a site lacks of a file. Raises `GatewayError`."""
        offset, setbacks = await self._send(site, KeepFilePiece(file.digest, file.size), urgency), 0
        while offset is not None:
            data = await self._store().read_file(file, offset, PIECE_BYTES_MAX) if offset < file.size else b""
            before = offset
            offset = await self._send(site, KeepFilePiece(file.digest, file.size, offset, data), urgency)
            count(len(data))
            setbacks += offset is not None and offset <= before
            if setbacks > SETBACKS_MAX:
                raise GatewayError(f"{site} takes no more of the file after {offset} of {file.size} bytes")

    async def _send(self, site: str, piece: KeepFilePiece, urgency: Urgency) -> int | None:
        progress: FileProgress = await self._lines.ask(site, piece, urgency=urgency, within_s=WITHIN_S)
        return progress.offset

    async def hear(self, _site: str, piece: KeepFilePiece) -> FileProgress:
        """Answer `KeepFilePiece`."""
        reference = FileReference(piece.digest, piece.size)
        return FileProgress(await self._store().keep_file(reference, piece.offset, piece.data))

    def _store(self) -> FileStore:
        if self._files is None:
            raise GatewayError(f"the store of {self._lines.own} cannot hold files; write it as an object")
        return self._files
