"""Which site leads a prefix: the one for which clients wait least when they write."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, TypeAlias

from gateway.cluster.replication.rivals import POLICY, Costs, Rivals

NEWEST: Final = 0.7  # weight of the last period
BETTER: Final = 0.8  # of what clients wait now: less is not worth a change
MOVE_S: Final = 2.0  # for which writes wait while the lead moves

Delays: TypeAlias = Mapping[tuple[str, str], float]
"""How long a write takes in seconds, from a client's site to a leading one: the same, too."""


class LeadChoice:
    """Of one prefix. `measure` it each hour, and `end_day` each day."""

    def __init__(self, sites: Collection[str], lead: str, costs: Costs | None = None) -> None:
        """`sites`: that may lead. `lead`: that does."""
        self._sites: Final = tuple(sites)
        self._best = lead  # what the policy would choose
        self._writes: dict[str, float] = {}
        self.rivals: Final = Rivals(self._sites, costs)

    @property
    def lead(self) -> str:
        """Who should lead."""
        return self._best if self.rivals.followed == POLICY else self.rivals.followed

    def measure(self, writes: Mapping[str, float], delays: Delays, *, period_s: float = 3600.0) -> str:
        """Writes of each site's clients in the last period. Returns who should lead."""
        costs = {site: waits_s(site, writes, delays) for site in self._sites}
        costs[POLICY] = costs[self._best]
        for site in {**self._writes, **writes}:
            before = self._writes.get(site, 0.0)
            self._writes[site] = before + NEWEST * (writes.get(site, 0.0) - before)
        expected = {site: waits_s(site, self._writes, delays) for site in self._sites}
        best = min(self._sites, key=expected.__getitem__)
        move = move_s(self._writes, period_s)
        if expected[best] + move < BETTER * expected[self._best]:
            self._best = best
            costs[POLICY] += move
        self.rivals.add(costs)
        return self.lead


def waits_s(lead: str, writes: Mapping[str, float], delays: Delays) -> float:
    """How long clients wait in all where that site leads."""
    return sum([count * delays.get((site, lead), 0.0) for site, count in writes.items()])


def move_s(writes: Mapping[str, float], period_s: float) -> float:
    """How long they wait in all for a change of the lead."""
    return sum(writes.values()) * MOVE_S / period_s * MOVE_S / 2
