"""Warn before another site's lag exceeds the recovery point objective (`rpo`) of a rule."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from gateway.cluster.settings.sites import SiteRule
from gateway.config.values import duration_text
from gateway.core.clock import NS_PER_S

WARN_AT: Final = 0.5  # fraction of the `rpo` at which the warning starts


def rpo_warnings(rules: Sequence[SiteRule], lags: Iterable[tuple[str, str, float]]) -> Iterator[str]:
    """Yield a warning for each lag that approaches its `rpo`.

    `lags` holds (rule match, site, lag in seconds).
    """
    allowed = {rule.match: rule.rpo_ns for rule in rules if rule.rpo_ns}
    for match, site, lag_s in lags:
        rpo_ns = allowed.get(match)
        if rpo_ns and lag_s * NS_PER_S > WARN_AT * rpo_ns:
            since, most = duration_text(int(lag_s) * NS_PER_S), duration_text(rpo_ns)
            yield f"{match}: {site} is {since} behind, and the rpo is {most}"
