"""One request to somebody else's web server. Blocking: for a thread."""

from __future__ import annotations

import http.client
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlsplit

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
    """`bytes_max`: more of the answer is not read. Raises `OSError` and `http.client.HTTPException`."""
    parts = urlsplit(url)
    host, query = parts.hostname or "", f"?{parts.query}" if parts.query else ""
    link = (
        http.client.HTTPSConnection(host, parts.port, timeout=timeout_s, context=trusting(file=ca))
        if parts.scheme == "https"
        else http.client.HTTPConnection(host, parts.port, timeout=timeout_s)
    )
    try:
        link.request(method, f"{parts.path or '/'}{query}", body, dict(headers))
        reply = link.getresponse()
        return Reply(reply.status, reply.reason, reply.read(bytes_max))
    finally:
        link.close()
