"""Serves the repository's files over HTTP, with range requests (RFC 9110 §14) and entity tags (§13)."""

from __future__ import annotations

import errno
import os
import re
import stat
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from gateway.aio.http.byte_ranges import content_range, parse_range
from gateway.fleet.server.http_messages import JSON, Fields, FilePart, Request, Response, error_response
from gateway.fleet.source import FolderSource

# Only these three folders are served, because keys and drafts may be next to them. No component starts with a
# dot.
_SERVED: Final = re.compile(r"/(?:metadata|targets|pieces)(?:/[A-Za-z0-9][A-Za-z0-9._+~%-]{0,254}){1,8}")
_NOT_FOUND_ERRNOS: Final = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
_BYTES: Final = (("Content-Type", "application/octet-stream"),)


class RepositoryFiles:
    """Serves the regular files under `metadata`, `targets` and `pieces`. Symlinks are not followed."""

    def __init__(self, folder: Path) -> None:
        self._source: Final = FolderSource(folder)

    def respond(self, request: Request) -> Response:
        """Return the response to a GET or HEAD request."""
        path = unquote(request.path)
        if not _SERVED.fullmatch(path):
            return _not_found()
        try:
            descriptor = self._source.open_file(path[1:])
        except OSError as error:
            if error.errno in _NOT_FOUND_ERRNOS:
                return _not_found()
            return error_response(503, f"the fleet server cannot read {path[1:]}: {error.strerror}")
        response = _file_response(descriptor, request, JSON if path.endswith(".json") else _BYTES)
        if response.file is None:
            os.close(descriptor)
        return response


def _file_response(descriptor: int, request: Request, content_type: Fields) -> Response:
    status = os.fstat(descriptor)
    if not stat.S_ISREG(status.st_mode):
        return _not_found()
    # Last-Modified is omitted: two publications within one second would have the same value.
    size, tag = status.st_size, f'"{status.st_mtime_ns:x}-{status.st_size:x}"'
    fields: Fields = (("ETag", tag), ("Accept-Ranges", "bytes"))
    cached_tags = request.fields.get("if-none-match", "")
    if tag in cached_tags or cached_tags == "*":
        return Response(304, fields=fields)
    byte_range = _requested_range(request, tag, size)
    if byte_range is None:
        return Response(200, fields=content_type + fields, file=FilePart(descriptor, 0, size))
    if not byte_range:
        reason = f"found a range outside the file, expected one within its {size:,} bytes"
        return error_response(416, reason, (("Content-Range", f"bytes */{size}"),))
    fields += (content_range(byte_range, size),)
    return Response(
        206, fields=content_type + fields, file=FilePart(descriptor, byte_range.start, len(byte_range))
    )


def _requested_range(request: Request, tag: str, size: int) -> range | None:
    """Return the requested byte range, or None to send the whole file."""
    if request.method != "GET" or request.fields.get("if-range", tag) != tag:
        return None
    return parse_range(request.fields.get("range", ""), size)


def _not_found() -> Response:
    return error_response(404, "the repository has no such file")
