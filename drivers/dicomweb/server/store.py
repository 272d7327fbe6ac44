"""STOW-RS: turns the parts of a request into documents (PS3.18, 10.5)."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from drivers.dicom.committed import record_received
from drivers.dicom.process import COMMITTING
from drivers.dicom.wire.terms import PROCEDURE_STEP
from drivers.dicomweb.identity import (
    Identity,
    read_identity,
    read_whole_identity,
    resource_url,
)
from drivers.dicomweb.scratch import Scratch, file_chunks
from drivers.dicomweb.server.exchange import Exchange, warning_field
from drivers.dicomweb.wire import media
from drivers.dicomweb.wire import store_response as response
from drivers.dicomweb.wire.multipart import Boundary, MultipartReader
from gateway.aio.http.server_session import RequestError
from gateway.core.contracts.document_transport import DocumentIntake
from gateway.core.documents.document_editing import Content
from gateway.core.errors import RemoteProtocolError, StorageError
from gateway.core.poison import isolated

# Limit (DICOMweb): Objects in one store request.
# Beyond: Status 413. The earlier objects are stored.
OBJECTS_MAX: Final = 50_000
HEAD_BYTES: Final = 1 << 20  # identifies a part that cannot be kept
_KEYWORDS: Final = Identity(
    "SOPClassUID", "StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID", "TransferSyntaxUID"
)
_EXPECTED_TYPE: Final = f'{media.MULTIPART}; type="{media.DICOM}"; boundary=..., or {media.DICOM}'


class _Part:
    """The content of one part. Its head stays in memory, and a longer part is written to a file."""

    def __init__(self, scratch: Scratch, path: Path, bytes_max: int) -> None:
        self.head = bytearray()
        self.size_bytes = 0
        self.disk_error = ""
        self._scratch: Final = scratch
        self._path: Final = path
        self._bytes_max: Final = bytes_max
        self._unwritten: list[bytes] = []
        self._written_bytes = 0

    async def add(self, data: bytes) -> None:
        self.head += data[: HEAD_BYTES - len(self.head)]
        self.size_bytes += len(data)
        if self.is_kept:
            self._unwritten.append(data)
            if self.size_bytes - self._written_bytes > HEAD_BYTES:
                await self._scratch.thread.run(self._write)

    def _write(self) -> None:
        try:
            with self._path.open("ab") as file:
                file.writelines(self._unwritten)
        except OSError as error:
            self.disk_error = f"{self._path.parent}: cannot be written: {error.strerror}"
            self._path.unlink(missing_ok=True)
        self._unwritten, self._written_bytes = [], self.size_bytes

    @property
    def is_kept(self) -> bool:
        """Whether `chunks` yields everything that was received."""
        return self.size_bytes <= self._bytes_max and not self.disk_error

    def chunks(self) -> Iterator[bytes]:
        if self._written_bytes:
            yield from file_chunks(self._path)
        yield from self._unwritten


class Store:
    """Handles store requests. An object is listed as stored only when it is on disk."""

    def __init__(
        self,
        intake: DocumentIntake,
        scratch: Scratch,
        *,
        object_bytes_max: int,
        on_stored: Callable[[], None],
        on_rejected: Callable[[str, str], None],
    ) -> None:
        """`on_rejected` is called with the client's address and the reason."""
        self.last_error = ""  # why the last object could not be stored
        self.refused = 0  # objects that were rejected before they reached the intake
        self._intake: Final = intake
        self._scratch: Final = scratch
        self._bytes_max: Final = object_bytes_max
        self._on_stored: Final = on_stored
        self._on_rejected: Final = on_rejected

    async def handle(self, exchange: Exchange, *, may_retrieve: bool) -> None:
        """Store all parts, and respond with the outcome of each."""
        is_json = media.accepts_json(exchange.accept)
        if not is_json and not any(item.covers(media.XML) for item in exchange.accept):
            raise RequestError(406, f"found another Accept, expected {media.JSON} or {media.XML}")
        outcomes: list[response.Outcome] = []
        first_reason = ""
        async with contextlib.aclosing(_events(exchange)) as events:
            async for _start in events:
                if len(outcomes) >= OBJECTS_MAX:
                    raise RequestError(413, f"found more objects, expected at most {OBJECTS_MAX} per request")
                with self._scratch.path() as path:
                    part = _Part(self._scratch, path, self._bytes_max)
                    while isinstance(data := await anext(events), bytes):
                        await part.add(data)
                    outcome, reason = await self._store(exchange, part)
                outcomes.append(outcome if may_retrieve else outcome._replace(url=""))
                if reason:
                    self._on_rejected(exchange.stream.connection.peer.host, reason)
                    first_reason = first_reason or f"object {len(outcomes)}: {reason}"
        if not outcomes:
            raise RequestError(400, "found a multipart body without parts, expected at least one object")
        failures = {outcome.failure for outcome in outcomes}
        status = 200 if failures == {0} else 202 if 0 in failures else 409
        fields = [("Content-Type", media.JSON if is_json else media.XML)]
        if failures == {response.OUT_OF_RESOURCES}:
            status = 503
            fields.append(("Retry-After", "5"))
        if first_reason:
            fields.append(warning_field(first_reason))
        encode = response.encode_json if is_json else response.encode_xml
        await exchange.stream.respond(
            status, fields, await self._scratch.thread.run(partial(encode, outcomes))
        )

    async def _store(self, exchange: Exchange, part: _Part) -> tuple[response.Outcome, str]:
        """Store one part. Return its outcome, and the reason if it is not stored."""
        identity, indexed, fault = await self._scratch.thread.run(partial(_identify, part))
        outcome = partial(response.Outcome, identity.sop_class, identity.instance)
        study = exchange.uids.get("StudyInstanceUID")
        if rejection := (response.CANNOT_UNDERSTAND, fault) if fault else self._check(identity, part, study):
            self.refused += 1
            return outcome(rejection[0]), rejection[1]
        try:
            if part.disk_error:
                raise StorageError(part.disk_error)
            record = partial(record_received, self._scratch.state / "dicom", identity.instance, part.chunks())
            await self._scratch.thread.run(partial(record, sender="", has_archive=bool(COMMITTING)))
            await self._intake.accept(part.chunks(), sender=exchange.by, is_repetition_possible=True)
        except ValueError as error:
            return outcome(response.CANNOT_UNDERSTAND), str(error)
        except (StorageError, OSError) as error:
            self.last_error = str(error)
            return outcome(response.OUT_OF_RESOURCES), "the gateway's storage is full or not writable"
        self.last_error = ""
        self._on_stored()
        return outcome(url=resource_url(exchange.base_url, *indexed[1:4])), ""

    def _check(self, identity: Identity, part: _Part, study: str | None) -> tuple[int, str] | None:
        if part.size_bytes > self._bytes_max:
            reason = f"found {part.size_bytes} bytes, expected at most {self._bytes_max} (`max_object`)"
            return response.PROCESSING_FAILURE, reason
        if part.disk_error:  # the UIDs may be in the lost part, and the sender can retry
            return None
        if identity.sop_class == PROCEDURE_STEP:
            return response.CLASS_NOT_SUPPORTED, "found a procedure step, expected an object to store"
        if missing := [keyword for keyword, uid in zip(_KEYWORDS, identity, strict=True) if not uid]:
            return response.DOES_NOT_MATCH, f"found a missing or malformed UID, expected {', '.join(missing)}"
        if study not in {None, identity.study}:
            return response.DOES_NOT_MATCH, "found another StudyInstanceUID, expected the one in the URL"
        return None


def _identify(part: _Part) -> tuple[Identity, Identity, str]:
    """Return the UIDs of a part, those that the index reads, and the reason if it is not a complete file."""
    indexed = Identity("", "", "", "", "")
    try:
        with isolated(ValueError, OSError):
            indexed = read_identity(part.chunks if part.is_kept else lambda: (bytes(part.head),))
            whole = read_whole_identity(Content(part.size_bytes, part.chunks)) if part.is_kept else None
    except ValueError as error:
        return indexed, indexed, str(error)
    return whole or indexed, indexed, ""


async def _events(exchange: Exchange) -> AsyncGenerator[bytes | Boundary]:
    """Yield the content of the request's parts, each between its two boundaries."""
    content_type, *_ = (
        *media.parse_media_types(exchange.headers.get("content-type", "")),
        media.MediaType("", {}),
    )
    boundary = content_type.parameters.get("boundary", "")
    inner = content_type.parameters.get("type", media.DICOM).lower()
    if exchange.headers.get("content-encoding", "identity").lower() != "identity":
        raise RequestError(415, "found a Content-Encoding, expected an uncompressed body")
    if content_type.name == media.DICOM:
        yield Boundary.PART_START
        while data := await exchange.stream.read():
            yield data
        yield Boundary.PART_END
        return
    if content_type.name != media.MULTIPART or inner != media.DICOM or not boundary:
        raise RequestError(415, f"found another Content-Type, expected {_EXPECTED_TYPE}")
    reader = MultipartReader(boundary)
    while data := await exchange.stream.read():
        try:
            for event in reader.feed(data):
                yield event
        except RemoteProtocolError as error:
            raise RequestError(400, str(error)) from None
    if not reader.is_complete:
        raise RequestError(
            400, "found no closing delimiter, expected the boundary from Content-Type and `--`"
        )
