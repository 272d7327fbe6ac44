"""Serves scripts, styles and images.

Each is compressed at its first request. Browsers can cache them forever because their URLs contain a
content hash.
"""

from __future__ import annotations

import gzip
import hashlib
import mimetypes
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response

_CACHE_FOREVER: Final = "public, max-age=31536000, immutable"


class _File(msgspec.Struct, frozen=True, dict=True):
    plain: bytes
    kind: str

    @cached_property
    def compressed(self) -> bytes:
        return gzip.compress(self.plain, 6, mtime=0)


class StaticFiles:
    """Serves the files of several folders from memory."""

    def __init__(self, directories: Iterable[Path]) -> None:
        paths = {
            path.relative_to(top).as_posix(): path
            for top in directories
            for path in top.rglob("*")
            if path.is_file()
        }
        self._files: Final[dict[str, _File]] = {}
        digest = hashlib.sha256()
        for name, path in sorted(paths.items()):
            data = path.read_bytes()
            digest.update(data)
            kind = mimetypes.guess_type(path.name)[0] or "application/octet-stream"
            if kind.startswith("text/") or kind.endswith(("javascript", "json", "xml")):
                kind += "; charset=utf-8"
            self._files[name] = _File(data, kind)
        self.version: Final = digest.hexdigest()[:12]  # content hash, part of every static URL

    def __contains__(self, name: str) -> bool:
        return name in self._files

    async def serve(self, request: Request) -> Response:
        """Serve one static file, compressed if the client accepts gzip."""
        file = self._files.get(request.path_params["name"])
        if file is None:
            return Response("file not found", 404, media_type="text/plain")
        headers = {"Cache-Control": _CACHE_FOREVER, "Vary": "Accept-Encoding"}
        if "gzip" in request.headers.get("accept-encoding", ""):
            return Response(file.compressed, 200, {**headers, "Content-Encoding": "gzip"}, file.kind)
        return Response(file.plain, 200, headers, file.kind)
