"""Transfer the content of files (`gateway cluster put --file`) in pieces, resuming after an interruption."""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar, Final, Protocol, runtime_checkable

import msgspec

from gateway.cluster.storage.sites.changes.records import Content
from gateway.cluster.storage.sites.ports import SiteLines, SiteRejectedError, SiteRequest, Urgency
from gateway.cluster.wire.files import PIECE_BYTES_MAX, FileReference
from gateway.core.errors import GatewayError

# timeout for a piece; after the last one, it includes copying the file to the members
PIECE_TIMEOUT_S: Final = 120.0
STALLS_MAX: Final = 3  # responses without progress before the transfer fails and is retried later


@runtime_checkable
class FileStore(Protocol):
    """A site's storage for the content of files. Both methods raise `GatewayError`."""

    async def read_file(self, reference: FileReference, offset: int, count: int, /) -> bytes:
        """Return up to `count` bytes from `offset`."""
        ...

    async def keep_file(self, reference: FileReference, offset: int, data: bytes, /) -> int | None:
        """Append a piece if its offset matches.

        Return the next offset, or None once the whole file is durable.
        """
        ...


class FileProgress(msgspec.Struct, frozen=True, array_like=True):
    """The response to `KeepFilePiece`: the offset of the next piece, or None if the file is complete."""

    offset: int | None


class KeepFilePiece(SiteRequest, frozen=True, array_like=True):
    """A request to store a piece of a file. Without data, it only queries how much has been stored."""

    answer: ClassVar = FileProgress
    digest: str
    size: int
    offset: int = 0
    data: bytes = b""


def file_of(content: Content) -> FileReference | None:
    """Return the file that a key refers to, or None.

    A value with details is an application's text, never a file.
    """
    return None if content.details else FileReference.of(content.value)


class FileTransfer:
    """The sending and receiving sides of file transfers between sites."""

    def __init__(self, files: FileStore | None, lines: SiteLines) -> None:
        """Create the transfer. `files` is None if this site's store cannot hold files."""
        self._files: Final = files
        self._lines: Final = lines

    async def is_at(self, site: str, file: FileReference) -> bool:
        """Return whether a site has the whole file. Raises `SiteUnreachableError`."""
        try:
            return await self._send(site, KeepFilePiece(file.digest, file.size), Urgency.NORMAL) is None
        except SiteRejectedError:
            return False

    async def is_here(self, file: FileReference) -> bool:
        """Return whether this site has the whole file. Raises `GatewayError`."""
        return await self._store().keep_file(file, 0, b"") is None

    async def send_missing(
        self, site: str, file: FileReference, urgency: Urgency, count: Callable[[int], None]
    ) -> None:
        """Send the part of a file that a site lacks. Raises `GatewayError`."""
        offset, setbacks = await self._send(site, KeepFilePiece(file.digest, file.size), urgency), 0
        while offset is not None:
            data = await self._store().read_file(file, offset, PIECE_BYTES_MAX) if offset < file.size else b""
            before = offset
            offset = await self._send(site, KeepFilePiece(file.digest, file.size, offset, data), urgency)
            count(len(data))
            setbacks += offset is not None and offset <= before
            if setbacks > STALLS_MAX:
                raise GatewayError(f"file transfer to {site} stalled after {offset} of {file.size} bytes")

    async def _send(self, site: str, request: KeepFilePiece, urgency: Urgency) -> int | None:
        progress: FileProgress = await self._lines.request(
            site, request, urgency=urgency, within_s=PIECE_TIMEOUT_S
        )
        return progress.offset

    async def handle_piece(self, _site: str, request: KeepFilePiece) -> FileProgress:
        """Handle a `KeepFilePiece` request."""
        reference = FileReference(request.digest, request.size)
        return FileProgress(await self._store().keep_file(reference, request.offset, request.data))

    def _store(self) -> FileStore:
        if self._files is None:
            raise GatewayError(
                f"the store of {self._lines.local_site} cannot hold files; write it as an object"
            )
        return self._files
