"""Account for the money that replication spends on each line."""

from __future__ import annotations

import math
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

    def _price(self, site: str, line: str) -> float:
        link = self._links.get((site, line))
        return 0.0 if link is None else link.price

    def charge(self, site: str, line: str, size: int) -> bool:
        """Record that `size` bytes were sent, and return whether they cost money."""
        if price := self._price(site, line):
            days, today = self.spent.setdefault(f"{site}/{line}", {}), self._clock.wall_ns() // DAY_NS
            days[today] = days.get(today, 0.0) + price * size / GIGABYTE
        return bool(price)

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
        left, price = self.remaining(site, line), self._price(site, line)
        return math.inf if left is None or not price else left / price * GIGABYTE

    def warnings(self) -> list[str]:
        """Return a warning for each exhausted budget."""
        return [
            f"the budget of the line {line} to {site} is exhausted: only urgent changes use it"
            for site, line in self._links
            if (left := self.remaining(site, line)) is not None and left <= 0
        ]
