"""The repository's files as answers: with ranges (RFC 9110 §14) and entity tags (§13)."""

from __future__ import annotations

import errno
import os
import re
import stat
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from gateway.fleet.server.http_messages import JSON, Fields, FilePart, Request, Response, refusal
from gateway.fleet.source import FolderSource

# Keys and drafts may lie beside these three folders. No part begins with a dot.
_SERVED: Final = re.compile(r"/(?:metadata|targets|pieces)(?:/[A-Za-z0-9][A-Za-z0-9._+~%-]{0,254}){1,8}")
_RANGE: Final = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})", re.IGNORECASE)
_NOT_THERE: Final = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
_BYTES: Final = (("Content-Type", "application/octet-stream"),)


class RepositoryFiles:
    """Only plain files below `metadata`, `targets` and `pieces`. Links are not followed."""

    def __init__(self, folder: Path) -> None:
        self._source: Final = FolderSource(folder)

    def answer(self, request: Request) -> Response:
        """To GET or HEAD."""
        path = unquote(request.path)
        if not _SERVED.fullmatch(path):
            return _not_found()
        try:
            descriptor = self._source.open_file(path[1:])
        except OSError as error:
            if error.errno in _NOT_THERE:
                return _not_found()
            return refusal(503, f"the fleet server cannot read {path[1:]}: {error.strerror}")
        response = _answer_with(descriptor, request, JSON if path.endswith(".json") else _BYTES)
        if response.file is None:
            os.close(descriptor)
        return response


def _answer_with(descriptor: int, request: Request, content_type: Fields) -> Response:
    found = os.fstat(descriptor)
    if not stat.S_ISREG(found.st_mode):
        return _not_found()
    # No Last-Modified: two publications within one second would have the same.
    size, tag = found.st_size, f'"{found.st_mtime_ns:x}-{found.st_size:x}"'
    fields: Fields = (("ETag", tag), ("Accept-Ranges", "bytes"))
    known = request.fields.get("if-none-match", "")
    if tag in known or known == "*":
        return Response(304, fields=fields)
    wanted = _wanted_range(request, tag, size)
    if wanted is None:
        return Response(200, fields=content_type + fields, file=FilePart(descriptor, 0, size))
    if not wanted:
        reason = f"found a range outside the file, expected one within its {size:,} bytes"
        return refusal(416, reason, (("Content-Range", f"bytes */{size}"),))
    fields += (("Content-Range", f"bytes {wanted.start}-{wanted.stop - 1}/{size}"),)
    return Response(206, fields=content_type + fields, file=FilePart(descriptor, wanted.start, len(wanted)))


def _wanted_range(request: Request, tag: str, size: int) -> range | None:
    """None for the whole file, as for several ranges: a server may ignore what it is asked for (§14.2)."""
    asked = _RANGE.fullmatch(request.fields.get("range", ""))
    if asked is None or request.method != "GET" or request.fields.get("if-range", tag) != tag:
        return None
    first, last = asked.groups()
    if not first:
        return range(max(0, size - int(last)), size) if last else None
    if last and int(last) < int(first):
        return None
    return range(int(first), min(size, int(last) + 1) if last else size)


def _not_found() -> Response:
    return refusal(404, "the repository has no such file")
