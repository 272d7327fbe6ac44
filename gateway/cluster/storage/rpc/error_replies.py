"""Error replies to management requests that the gateway forwards."""

from __future__ import annotations

from gateway.api.management.wire import Reply, WireRequest
from gateway.api.request import ApiError


def error_reply(request: WireRequest, code: int, detail: str) -> Reply:
    """Return an error reply with a status code and detail text, in the format that the gateway and console
    expect.
    """
    response = ApiError(code, detail).to_response()
    return Reply(request.number, response.code, response.body, response.content_type)
