"""Lists and fetches what programs have stored, through the gateway's storage platform."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from gateway.cluster.api import PAUSED_COPY
from gateway.cluster.cli.storage_requests import request_storage
from gateway.cluster.storage.api.object_requests import (
    LIST_PATH,
    READ_PATH,
    ContentPiece,
    ContentRequest,
    ListedObject,
    ObjectListRequest,
    ObjectPage,
)
from gateway.core import formatting
from gateway.core.errors import GatewayError
from gateway.terminal.json_output import emit, is_json
from gateway.terminal.text import echo, table

_NO_PLATFORM: Final = "this gateway has no `storage` section: run the command on a member that has one"


def show_objects(pattern: str, state: Path | None) -> None:
    """Print the objects whose key is `pattern`, or begins with what precedes its final `*`."""
    prefix = pattern.removesuffix("*")
    objects = (listed for listed in _objects(prefix, state) if prefix != pattern or listed.key == pattern)
    if is_json():
        for listed in objects:
            emit(listed)
        return
    rows = [_row(listed) for listed in objects]
    for line in table([("key", "size", "type", "written", "by"), *rows]) if rows else ():
        echo(line)
    if not rows:
        echo(f"no object matches {pattern}")


def _objects(prefix: str, state: Path | None) -> Iterator[ListedObject]:
    start = b""
    while True:
        request = ObjectListRequest(prefix=prefix, start=start)
        body = request_storage("POST", LIST_PATH, state, request, missing=_NO_PLATFORM)
        page = msgspec.json.decode(body, type=ObjectPage)
        if page.may_be_stale and not start:
            echo(f"{PAUSED_COPY} or lack keys", err=True)
        yield from page.objects
        if not (start := page.resume):
            return


def _row(listed: ListedObject) -> tuple[str, ...]:
    written = formatting.rfc3339(listed.written_ms // 1000 * 10**9) or ""
    return listed.key, formatting.size(listed.size_bytes), listed.content_type, written, listed.application


def read_piece(request: ContentRequest, state: Path | None) -> ContentPiece:
    """Return a piece of a key's content in the store that programs use. Raises `GatewayError`."""
    body = request_storage("POST", READ_PATH, state, request, missing=_NO_PLATFORM)
    return msgspec.json.decode(body, type=ContentPiece)


def copy_content(key: str, first: ContentPiece, to: BinaryIO, state: Path | None) -> int:
    """Write the version of a key that begins with `first`, and return its size. Raises `GatewayError`."""
    digest, size, data = hashlib.sha256(), 0, first.data
    while data:
        to.write(data)
        digest.update(data)
        size += len(data)
        if size >= first.size_bytes:
            break
        data = read_piece(ContentRequest(key=key, revision=first.revision, offset=size), state).data
    if size != first.size_bytes or first.sha256 not in {b"", digest.digest()}:
        raise GatewayError(f"{key}: the download is incomplete or corrupted: try again")
    return size
