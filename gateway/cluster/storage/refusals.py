"""Error replies to management requests that the gateway forwards."""

from __future__ import annotations

from gateway.api.management.wire import Ask, Reply
from gateway.api.request import Refused


def refuse(request: Ask, code: int, detail: str) -> Reply:
    """Return an error reply with a status code and detail text, in the format that the gateway and console
    expect.
    """
    response = Refused(code, detail).answer()
    return Reply(request.number, response.code, response.body, response.content_type)
