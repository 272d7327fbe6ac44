"""`GET /v1/uplinks`: how the line of each uplink is, and how it was over the last day."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.api.answers import Response, refusal
from gateway.pipeline.views.source import BudgetStatus, LineQuality

PATH: Final = "/v1/uplinks"


class LineInterval(msgspec.Struct, frozen=True, kw_only=True):
    """Some minutes of a line. Rates are bytes a second."""

    until: str
    line: LineQuality  # the worst of that time
    carries: float | None = None  # null: not known
    need: float = 0.0  # the most
    sent: float = 0.0


class LineView(msgspec.Struct, frozen=True, kw_only=True):
    """One uplink."""

    name: str
    line: LineQuality
    carries: float | None = None
    at_least: bool = False
    need: float = 0.0
    budget: BudgetStatus | None = None  # null where none is configured
    sends_less: str = ""  # why; empty while everything is sent
    past: tuple[LineInterval, ...] = ()  # the oldest first


class LineList(msgspec.Struct, frozen=True, kw_only=True):
    """All of them."""

    uplinks: tuple[LineView, ...]


def answer_lines(said: Callable[[], LineList], method: bytes, path: str, query: str) -> Response:
    """To a request below `PATH`."""
    if method not in {b"GET", b"HEAD"}:
        return refusal(405, "found another method, expected GET", ("Allow", "GET"))
    if path != PATH or query:
        return refusal(404, f"found {path}, expected {PATH} without parameters")
    return Response(200, msgspec.json.encode(said()))
