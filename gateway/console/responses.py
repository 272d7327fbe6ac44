"""Builds HTTP responses other than pages: RFC 9457 problem details and replies relayed from the gateway."""

from __future__ import annotations

import gzip
from typing import Final

from starlette.responses import Response

from gateway.api.management.wire import Reply
from gateway.api.request import PROBLEM, ApiError

COMPRESSED_ABOVE: Final = 1_000  # bytes
COMPRESSED_BELOW: Final = 2_000_000  # compressing a larger body would delay other users' pages


def problem_response(error: ApiError) -> Response:
    """Return the problem details response for a rejected request."""
    reply = error.to_response()
    return Response(reply.body, reply.code, dict(reply.headers), PROBLEM)


def to_http_response(reply: Reply, *, accepted: str = "") -> Response:
    """Convert a gateway reply to an HTTP response. `accepted` is the client's Accept-Encoding header."""
    headers, body = dict(reply.headers), reply.body
    is_text = "json" in reply.content_type
    if is_text and "gzip" in accepted and COMPRESSED_ABOVE < len(body) < COMPRESSED_BELOW:
        headers |= {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
        body = gzip.compress(body, 5)
    return Response(body, reply.code, headers, reply.content_type)
