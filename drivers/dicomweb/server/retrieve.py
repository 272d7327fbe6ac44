"""WADO-RS: serves stored objects, their metadata, frames and bulk data (PS3.18, 10.4)."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

import msgspec

from drivers.dicom.child.channel import Message
from drivers.dicom.index_queries import INCOMPLETE
from drivers.dicom.wire.json_model import json_attribute
from drivers.dicom.wire.parser import BIG_ENDIAN, DEFLATED, IMPLICIT
from drivers.dicomweb.identity import UID, resource_url
from drivers.dicomweb.jobs import Jobs
from drivers.dicomweb.scratch import Scratch, file_chunks
from drivers.dicomweb.server.exchange import Exchange, warning_field
from drivers.dicomweb.server.holdings import Holdings
from drivers.dicomweb.wire import media
from drivers.dicomweb.wire.multipart import PART_TAIL, closing_delimiter, part_head
from drivers.dicomweb.wire.store_response import CANNOT_UNDERSTAND
from gateway.aio.http.byte_ranges import content_range, parse_range
from gateway.aio.http.server_session import RequestError
from gateway.core.contracts.document_transport import ArchivedContent

_AUDIT_BATCH: Final = 32  # objects whose audit records are written together
_CONVERTIBLE: Final = frozenset({IMPLICIT, BIG_ENDIAN, DEFLATED})
_NOT_FOUND: Final = "found no stored object at this URL: it was never received, or has expired"
_Field: TypeAlias = tuple[str, str]
_Spans: TypeAlias = Sequence[Sequence[int]]  # the offsets and lengths of a value's pieces in a file


class _Object(NamedTuple):
    document: str
    syntax: str
    url: str
    uids: Sequence[str]  # of the study, series and instance


@dataclass
class _Found:
    """The objects at a URL."""

    objects: Sequence[_Object]
    is_partial: bool  # others were accepted, but cannot be sent

    @property
    def warnings(self) -> list[_Field]:
        return [warning_field(INCOMPLETE)] if self.is_partial else []


class _UnreadableError(RequestError):
    """An object cannot be parsed or converted."""

    def __init__(self, item: _Object, reason: str) -> None:
        super().__init__(
            406, f"document {item.document} is available only as stored (transfer-syntax=*): {reason}"
        )


class _Parts:
    """Writes a response. It begins with its first part, so that earlier errors still get their status."""

    def __init__(
        self,
        exchange: Exchange,
        scratch: Scratch,
        *,
        is_multipart: bool,
        omissions: Callable[[], list[_Field]],
    ) -> None:
        """`omissions` returns the Content-Range or Warning of a partial response."""
        self._omissions: Final = omissions
        self._exchange: Final = exchange
        self._stream: Final = exchange.stream
        self._scratch: Final = scratch
        self._boundary: Final = secrets.token_hex(20) if is_multipart else ""

    async def add(self, media_type: str, syntax: str, location: str, chunks: Iterable[bytes]) -> None:
        stream, boundary = self._stream, self._boundary
        content_type = media_type + (f"; transfer-syntax={syntax}" if UID.fullmatch(syntax) else "")
        if stream.can_respond:
            outer = f'{media.MULTIPART}; type="{media_type}"; boundary={boundary}'
            fields = [("Content-Type", outer if boundary else content_type), *self._omissions()]
            await stream.start_response(206 if self._omissions() else 200, fields)
        await stream.write(part_head(boundary, content_type, location) if boundary else b"")
        await self._exchange.send(self._scratch.read(chunks))
        await stream.write(PART_TAIL if boundary else b"")

    async def end(self) -> None:
        if self._stream.can_respond:
            raise RequestError(404, _NOT_FOUND)
        await self._stream.write(closing_delimiter(self._boundary) if self._boundary else b"")
        await self._stream.end_response()


class Retrieve:
    """Handles retrieve requests. Nothing of an object is sent before its audit record is on disk."""

    def __init__(
        self, holdings: Holdings, scratch: Scratch, jobs: Jobs, on_failure: Callable[[str, str], None]
    ) -> None:
        """`on_failure` is called with the client's address and the reason for an unreadable object."""
        self._on_failure: Final = on_failure
        self._holdings: Final = holdings
        self._scratch: Final = scratch
        self._jobs: Final = jobs

    async def instances(self, exchange: Exchange) -> None:
        """Respond with the objects of a study or series, or with one object."""
        found = await self._find(exchange)
        forms = {
            syntax: _instance_form(exchange, syntax) for syntax in {item.syntax for item in found.objects}
        }
        is_multipart = any(form.is_multipart for form in forms.values())
        parts = _Parts(exchange, self._scratch, is_multipart=is_multipart, omissions=lambda: found.warnings)
        async for item, content in self._disclose(exchange, found, "instances"):
            syntax = forms[item.syntax].syntax
            if syntax == item.syntax:
                await parts.add(media.DICOM, syntax, item.url, content.chunks())
                continue
            try:
                async with self._prepared(item, content, {"job": "convert"}) as (result, _):
                    await parts.add(media.DICOM, syntax, item.url, file_chunks(Path(result["path"])))
            except _UnreadableError as error:
                if media.select(exchange.accept, media.DICOM, [item.syntax], item.syntax) is None:
                    raise  # the client has asked for one transfer syntax
                self._on_failure(exchange.stream.connection.peer.host, str(error))
                await parts.add(media.DICOM, item.syntax, item.url, content.chunks())
        await parts.end()

    async def metadata(self, exchange: Exchange) -> None:
        """Respond with all attributes of the objects. Long values are replaced by their URLs."""
        if not media.accepts_json(exchange.accept):
            raise RequestError(406, f"found another Accept, expected {media.JSON}")
        stream, found = exchange.stream, await self._find(exchange)
        async for item, content in self._disclose(exchange, found, "metadata"):
            async with contextlib.AsyncExitStack() as stack:
                job = self._prepared(item, content, {"job": "metadata", "url": item.url})
                try:
                    chunks = file_chunks((await stack.enter_async_context(job))[1])
                except _UnreadableError as error:
                    if "SOPInstanceUID" in exchange.uids:
                        raise
                    self._on_failure(stream.connection.peer.host, str(error))
                    chunks = iter([_failure_metadata(item)])
                separator = b"[" if stream.can_respond else b","
                if stream.can_respond:
                    fields = [("Content-Type", media.JSON), *found.warnings]
                    await stream.start_response(206 if found.is_partial else 200, fields)
                await stream.write(separator)
                await exchange.send(self._scratch.read(chunks))
        if stream.can_respond:
            raise RequestError(404, _NOT_FOUND)
        await stream.write(b"]")
        await stream.end_response()

    async def frames(self, exchange: Exchange, numbers: Sequence[int]) -> None:
        """Respond with frames of one object, numbered from 1, in this order."""
        await self._values(exchange, {"job": "frames", "frames": numbers})

    async def bulk_data(self, exchange: Exchange, element: Sequence[int]) -> None:
        """Respond with the value of one attribute, given by tags and the numbers of items."""
        await self._values(exchange, {"job": "bulk", "element": element})

    async def _values(self, exchange: Exchange, job: Message) -> None:
        async for item, content in self._disclose(exchange, await self._find(exchange), job["job"]):
            async with self._prepared(item, content, job) as (result, out):
                values = msgspec.json.decode(await self._scratch.thread.run(out.read_bytes))
                syntax, path = result["syntax"], Path(result["path"])
                media_type = media.pixel_media_type(syntax)
                ranges = [
                    entry for entry in exchange.accept if len(values) == 1 or entry.covers(media.MULTIPART)
                ]
                if (form := media.select(ranges, media_type, [syntax], syntax)) is None:
                    raise _not_acceptable(media_type, syntax)
                values, field = _requested_part(exchange, values) if job["job"] == "bulk" else (values, None)
                omissions = ([field] if field else []).copy
                parts = _Parts(exchange, self._scratch, is_multipart=form.is_multipart, omissions=omissions)
                for index, spans in enumerate(values):
                    location = f"{item.url}/frames/{job['frames'][index]}" if "frames" in job else ""
                    await parts.add(media_type, syntax, location, file_chunks(path, spans))
                await parts.end()
                return
        raise RequestError(404, _NOT_FOUND)

    async def _find(self, exchange: Exchange) -> _Found:
        selection = await self._holdings.query(lambda index: index.queries.select("IMAGE", exchange.uids))
        if selection.refusal:
            raise RequestError(
                409, f"{selection.refusal}: have the sender resend the others, or retrieve single instances"
            )
        objects = [
            _Object(document, syntax, resource_url(exchange.base_url, *uids), uids)
            for document, _, syntax, *uids in selection.objects
        ]
        return _Found(objects, is_partial=bool(selection.missing))

    async def _disclose(
        self, exchange: Exchange, found: _Found, subject: str
    ) -> AsyncIterator[tuple[_Object, ArchivedContent]]:
        """Yield the objects that are still stored, once the audit log has them."""
        holdings, objects = self._holdings, found.objects

        def locate(batch: Sequence[_Object]) -> list[ArchivedContent | None]:
            return [holdings.archive.locate(item.document, by=exchange.by) for item in batch]

        for start in range(0, len(objects), _AUDIT_BATCH):
            batch = objects[start : start + _AUDIT_BATCH]
            contents = await self._scratch.thread.run(partial(locate, batch))
            await holdings.audit.record_access("read", by=exchange.by, resources=[f"WADO-RS {subject}"])
            for item, content in zip(batch, contents, strict=True):
                if content is None:
                    await holdings.updater.remove(item.document)
                    if not found.is_partial and not exchange.stream.can_respond:
                        raise RequestError(410, INCOMPLETE)  # breaks off a response that began as complete
                    found.is_partial = True
                else:
                    yield item, content

    @contextlib.asynccontextmanager
    async def _prepared(
        self, item: _Object, content: ArchivedContent, job: Message
    ) -> AsyncGenerator[tuple[Message, Path]]:
        """Run a job of the DICOM process. Yield its result and its file `out`."""
        async with self._jobs.run(content, job) as (result, out):
            if "missing" in result:
                raise RequestError(404, result["missing"])
            if reason := result.get("unsupported") or result.get("poison"):
                raise _UnreadableError(item, reason)
            if "error" in result:
                raise RequestError(503, result["error"])
            yield result, out


def _requested_part(exchange: Exchange, values: Sequence[_Spans]) -> tuple[Sequence[_Spans], _Field | None]:
    """Apply `Range` to bulk data, and return its Content-Range, if any. Raises `RequestError`.

    The range counts the bytes of the value, also in a multipart response, whose boundary is random.
    """
    size = sum(length for spans in values for _, length in spans)
    part = parse_range(exchange.headers.get("range", ""), size)
    if part is None or len(part) == size or "if-range" in exchange.headers:  # no validator can match
        return values, None
    if len(values) > 1:
        raise RequestError(416, "found a Range for several compressed frames, expected none: request frames")
    if not part:
        raise RequestError(416, f"found a Range outside the value, expected one within its {size:,} bytes")
    pieces, position = [], 0
    for offset, length in values[0]:
        start, stop = max(part.start - position, 0), min(part.stop - position, length)
        if start < stop:
            pieces.append((offset + start, stop - start))
        position += length
    return [pieces], content_range(part, size)


def _failure_metadata(item: _Object) -> bytes:
    """Return the entry of an unreadable object: its UIDs and a FailureReason."""
    study, series, instance = (json_attribute("UI", [uid] if uid else []) for uid in item.uids)
    failure = json_attribute("US", [CANNOT_UNDERSTAND])
    return msgspec.json.encode(
        {"00080018": instance, "00081197": failure, "0020000D": study, "0020000E": series}
    )


def _instance_form(exchange: Exchange, stored: str) -> media.Representation:
    """Select the transfer syntax for objects that are stored in `stored`. Raises `RequestError`."""
    offered, default = [stored, media.EXPLICIT], media.EXPLICIT if stored in _CONVERTIBLE else stored
    is_single = "SOPInstanceUID" in exchange.uids
    ranges = [entry for entry in exchange.accept if is_single or entry.covers(media.MULTIPART)]
    if (form := media.select(ranges, media.DICOM, offered, default)) is None:
        raise _not_acceptable(media.DICOM, stored)
    return form


def _not_acceptable(media_type: str, syntax: str) -> RequestError:
    stored = f" (stored as {syntax})" if UID.fullmatch(syntax) else ""
    expected = f'{media.MULTIPART}; type="{media_type}"; transfer-syntax=*'
    return RequestError(406, f"found another Accept, expected {expected}{stored}")
