"""One request to somebody else's web server. Blocking: for a thread."""

from __future__ import annotations

import http.client
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlsplit

from gateway.aio.bounded_http import BoundedHttp
from gateway.aio.tls import trusting


class Reply(NamedTuple):
    """What it said."""

    status: int
    reason: str
    body: bytes


def send(
    method: str,
    url: str,
    body: bytes | str | None,
    headers: Mapping[str, str],
    *,
    timeout_s: float,
    bytes_max: int,
    ca: str | None = None,
) -> Reply:
    """Send a request and read at most `bytes_max` of the response body; the rest is ignored.

    `timeout_s` covers the whole exchange. Raises `OSError` and `http.client.HTTPException`.
    """
    parts = urlsplit(url)
    query = f"?{parts.query}" if parts.query else ""
    context = trusting(file=ca) if parts.scheme == "https" else None
    port = parts.port or (http.client.HTTP_PORT if context is None else http.client.HTTPS_PORT)
    link = BoundedHttp(parts.hostname or "", port, timeout_s=timeout_s, bytes_max=bytes_max, context=context)
    try:
        link.request(method, f"{parts.path or '/'}{query}", body, dict(headers))
        with link.getresponse() as reply:
            return Reply(reply.status, reply.reason, reply.read(bytes_max))
    finally:
        link.close()
