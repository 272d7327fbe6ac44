"""Lists and reads objects for `gateway cluster`, from the store that programs use."""

from __future__ import annotations

from contextlib import aclosing
from itertools import islice
from typing import Final

import msgspec

from gateway.api.management.wire import Reply, WireRequest
from gateway.cluster.storage.api.object_requests import (
    LIST_PATH,
    ContentPiece,
    ContentRequest,
    ListedObject,
    ObjectListRequest,
    ObjectPage,
)
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import CHUNK_BYTES, is_object_line
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_INVALID, REASON_NOT_FOUND
from gateway.cluster.storage.generated.object_service_pb2 import DownloadRequest
from gateway.cluster.storage.objects.object_service import ObjectService
from gateway.cluster.storage.rpc.error_replies import error_reply
from gateway.cluster.wire.changes import end_of, prefix_start
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

SCANNED_KEYS: Final = 5000  # per page, so that a large store does not block the event loop


async def handle_read(request: WireRequest, copy: StoreCopy, service: ObjectService) -> Reply:
    """Handle a request for `LIST_PATH` or `READ_PATH`."""
    try:
        if request.path == LIST_PATH:
            result: object = await _list(
                msgspec.json.decode(request.body, type=ObjectListRequest), copy, service
            )
        else:
            result = await _read(msgspec.json.decode(request.body, type=ContentRequest), service)
    except DECODE_ERRORS as error:
        return error_reply(request, 400, str(error))
    except Failure as error:
        return error_reply(
            request, {REASON_NOT_FOUND: 404, REASON_INVALID: 400}.get(error.reason, 503), str(error)
        )
    except GatewayError as error:
        return error_reply(request, 503, str(error))
    return Reply(request.number, 200, msgspec.json.encode(result))


async def _list(request: ObjectListRequest, copy: StoreCopy, service: ObjectService) -> ObjectPage:
    await copy.catch_up()
    prefix = request.prefix.encode()
    first = max(prefix_start(prefix), request.start, b"\x01")  # no internal keys
    items = list(islice(copy.range(first, end_of(prefix)), SCANNED_KEYS + 1))
    objects = [
        ListedObject(
            key=key.decode(errors="backslashreplace"),
            size_bytes=details.manifest.size,
            content_type=details.content_type,
            sha256=details.manifest.sha256.hex(),
            revision=item.changed,
            written_ms=details.written_ms,
            application=details.application,
        )
        for key, item in items[:SCANNED_KEYS]
        if is_object_line(item.value) and (details := copy.details(key, item)) and details.manifest
    ]
    return ObjectPage(
        objects=tuple(objects),
        resume=items[-1][0] if len(items) > SCANNED_KEYS else b"",
        may_be_stale=service.may_be_stale(first, end_of(prefix)),
    )


async def _read(request: ContentRequest, service: ObjectService) -> ContentPiece:
    download = DownloadRequest(offset=request.offset, length=CHUNK_BYTES)
    download.address.key = request.key
    if request.revision is not None:
        download.address.revision = request.revision
    async with aclosing(service.Download(download)) as responses:
        first, *parts = [response async for response in responses]
    entry, data = first.entry, b"".join(part.data for part in parts)
    return ContentPiece(
        data=data,
        revision=entry.address.revision,
        size_bytes=entry.object.size if entry.HasField("object") else len(data),
        sha256=entry.object.sha256,
        content_type=entry.content_type,
        may_be_stale=entry.may_be_stale,
    )
