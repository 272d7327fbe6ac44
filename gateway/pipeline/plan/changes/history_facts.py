"""The change plan's facts about the history of a configuration."""

from __future__ import annotations

import msgspec

from gateway.config.site import Site
from gateway.pipeline.journal.columnar.policy import HistoryLimits


class HistoryFacts(msgspec.Struct, frozen=True):
    """Which tags are recorded, and for how long."""

    match: tuple[str, ...]
    limits: HistoryLimits


def history_facts(site: Site) -> HistoryFacts | None:
    """Return the facts, or None if the site keeps no history."""
    history = site.journal.history
    return None if history is None else HistoryFacts(tuple(history.match), history_limits(site))


def history_limits(site: Site) -> HistoryLimits:
    """Return the configured limits. They are all 0 without a history."""
    history = site.journal.history
    if history is None:
        return HistoryLimits(keep_ns=0, max_bytes=0)
    aggregates_ns = (history.aggregates_keep_ns or 0) if history.compact else 0
    return HistoryLimits(
        keep_ns=history.keep_ns, max_bytes=history.max_bytes, aggregates_keep_ns=aggregates_ns
    )
