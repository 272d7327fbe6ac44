"""The state of each uplink's line, now and over the last day."""

from __future__ import annotations

import msgspec

from gateway.pipeline.views.source import BudgetStatus, LineQuality


class LineInterval(msgspec.Struct, frozen=True, kw_only=True):
    """Statistics of a line over a few minutes. Rates are in bytes per second."""

    until: str
    line: LineQuality  # the worst quality in the interval
    carries: float | None = None  # link capacity; null if unknown
    need: float = 0.0  # peak required rate
    sent: float = 0.0


class LineView(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one uplink's line."""

    name: str
    line: LineQuality
    carries: float | None = None
    at_least: bool = False
    need: float = 0.0
    budget: BudgetStatus | None = None  # null if no budget is configured
    sends_less: str = ""  # reason for sending less data; empty while everything is sent
    past: tuple[LineInterval, ...] = ()  # oldest first


class LineList(msgspec.Struct, frozen=True, kw_only=True):
    """The line states of all uplinks."""

    uplinks: tuple[LineView, ...]
