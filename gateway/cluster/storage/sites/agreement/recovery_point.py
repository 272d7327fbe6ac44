"""Warns before other sites lack more than the recovery point of a rule allows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from gateway.cluster.storage.sites.config import SiteRule
from gateway.config.values import duration_text
from gateway.core.clock import NS_PER_S

WARN_AT: Final = 0.5  # of the time that is allowed


def late(rules: Sequence[SiteRule], lags: Iterable[tuple[str, str, float]]) -> Iterator[str]:
    """For people. `lags`: what a rule matches, a site, and for how many seconds it may lack a change."""
    allowed = {rule.match: rule.rpo_ns for rule in rules if rule.rpo_ns}
    for match, site, lag_s in lags:
        most_ns = allowed.get(match)
        if most_ns and lag_s * NS_PER_S > WARN_AT * most_ns:
            since, most = duration_text(int(lag_s) * NS_PER_S), duration_text(most_ns)
            yield f"{match}: {site} lacks changes of the last {since}, and may lack those of {most} at most"
