"""Answers that are no pages: problems as RFC 9457 has them."""

from __future__ import annotations

import gzip
from typing import Final

from starlette.responses import Response

from gateway.api.management.wire import Reply
from gateway.api.request import PROBLEM, Refused

COMPRESSED_ABOVE: Final = 1_000  # bytes
COMPRESSED_BELOW: Final = 2_000_000  # more would hold up the pages of others


def problem(refused: Refused) -> Response:
    """Why something was refused."""
    found = refused.answer()
    return Response(found.body, found.code, dict(found.headers), PROBLEM)


def response_of(reply: Reply, *, accepted: str = "") -> Response:
    """The gateway's own answer. `accepted`: encodings, as the browser names them."""
    headers, body = dict(reply.headers), reply.body
    is_text = "json" in reply.content_type
    if is_text and "gzip" in accepted and COMPRESSED_ABOVE < len(body) < COMPRESSED_BELOW:
        headers |= {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
        body = gzip.compress(body, 5)
    return Response(body, reply.code, headers, reply.content_type)
