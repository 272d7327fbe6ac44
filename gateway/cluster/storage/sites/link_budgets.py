"""Account for the money that replication spends on each line."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Final

from gateway.cluster.replication.cost import GIGABYTE
from gateway.cluster.settings.sites import SitesSection
from gateway.core.clock import NS_PER_S, Clock

BUDGET_DAYS: Final = 30
DAY_NS: Final = 86_400 * NS_PER_S


class LinkBudgets:
    """The prices, budgets and spending of the lines to other sites."""

    def __init__(self, section: SitesSection, *, clock: Clock) -> None:
        self._links: Final = {
            (site, name): link for site, other in section.others.items() for name, link in other.lines.items()
        }
        self._clock: Final = clock
        self.spent: dict[str, dict[int, float]] = {}  # by line and day; persisted
        self._charged: Mapping[tuple[str, str], int] = {}

    def charge(self, traffic: Mapping[tuple[str, str], int]) -> bool:
        """Charge what `SiteLines.traffic` has gained since the last call. Return whether a budget paid."""
        before, self._charged, has_spent = self._charged, traffic, False
        for (site, line), link in self._links.items():
            size = traffic.get((site, line), 0) - before.get((site, line), 0)
            if link.budget is not None and link.price and size > 0:
                days, today = self.spent.setdefault(f"{site}/{line}", {}), self._clock.wall_ns() // DAY_NS
                days[today], has_spent = days.get(today, 0.0) + link.price * size / GIGABYTE, True
        return has_spent

    def remaining(self, site: str, line: str) -> float | None:
        """Return the remaining budget of a line, or None if it has no budget."""
        link = self._links.get((site, line))
        if link is None or link.budget is None:
            return None
        first = self._clock.wall_ns() // DAY_NS - BUDGET_DAYS
        spent = self.spent.get(f"{site}/{line}", {})
        return link.budget - sum([money for day, money in spent.items() if day > first])

    def affordable_bytes(self, site: str, line: str) -> float:
        """Return the number of bytes that the remaining budget pays for."""
        left = self.remaining(site, line)
        price = 0.0 if left is None else self._links[site, line].price
        return math.inf if left is None or not price else left / price * GIGABYTE

    def warnings(self) -> list[str]:
        """Return a warning for each exhausted budget."""
        return [
            f"the budget of the line {line} to {site} is exhausted: `cost` sends only urgent changes"
            for site, line in self._links
            if (left := self.remaining(site, line)) is not None and left <= 0
        ]
