"""`GET /v1/uplinks`: how the line of each uplink is, and how it was over the last day."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.api.answers import Response, refusal
from gateway.pipeline.views.lines import LineInterval, LineList, LineView  # noqa: F401

PATH: Final = "/v1/uplinks"


def answer_lines(said: Callable[[], LineList], method: bytes, path: str, query: str) -> Response:
    """To a request below `PATH`."""
    if method not in {b"GET", b"HEAD"}:
        return refusal(405, "found another method, expected GET", ("Allow", "GET"))
    if path != PATH or query:
        return refusal(404, f"found {path}, expected {PATH} without parameters")
    return Response(200, msgspec.json.encode(said()))
