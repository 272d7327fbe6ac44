"""The state of each uplink's line, now and over the last day."""

from __future__ import annotations

import msgspec

from gateway.pipeline.views.source import BudgetStatus, LineQuality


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
