"""The latency policy: choose the leading site of a prefix so that clients' total write latency is lowest."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, TypeAlias

from gateway.cluster.replication.rivals import POLICY, CostComparison, Costs

SMOOTHING_WEIGHT: Final = 0.7  # smoothing weight of the latest period
IMPROVEMENT_THRESHOLD: Final = 0.8  # move only if the wait falls below this fraction of the current one
MOVE_S: Final = 2.0  # how long writes are blocked while leadership moves

Delays: TypeAlias = Mapping[tuple[str, str], float]
"""Write latency in seconds by (client site, leading site), including pairs of the same site."""


class LeaderChoice:
    """Chooses the leading site of one prefix. Call `measure` hourly and `end_day` daily."""

    def __init__(self, sites: Collection[str], leader: str, costs: Costs | None = None) -> None:
        """Initialise the choice. `sites` are the candidates and `leader` is the current leader."""
        self._sites: Final = tuple(sites)
        self._best = leader  # the policy's own choice
        self._writes: dict[str, float] = {}
        self.rivals: Final = CostComparison(self._sites, costs)

    @property
    def leader(self) -> str:
        """The site that should lead."""
        return self._best if self.rivals.active_choice == POLICY else self.rivals.active_choice

    def measure(self, writes: Mapping[str, float], delays: Delays, *, period_s: float = 3600.0) -> str:
        """Record each site's number of writes in the last period, and return the site that should lead."""
        costs = {site: total_latency_s(site, writes, delays) for site in self._sites}
        costs[POLICY] = costs[self._best]
        for site in {**self._writes, **writes}:
            before = self._writes.get(site, 0.0)
            self._writes[site] = before + SMOOTHING_WEIGHT * (writes.get(site, 0.0) - before)
        expected = {site: total_latency_s(site, self._writes, delays) for site in self._sites}
        best = min(self._sites, key=expected.__getitem__)
        move = leader_change_cost_s(self._writes, period_s)
        if expected[best] + move < IMPROVEMENT_THRESHOLD * expected[self._best]:
            self._best = best
            costs[POLICY] += move
        self.rivals.add(costs)
        return self.leader


def total_latency_s(leader: str, writes: Mapping[str, float], delays: Delays) -> float:
    """Return the clients' total write latency, in seconds, if the given site leads."""
    return sum([count * delays.get((site, leader), 0.0) for site, count in writes.items()])


def leader_change_cost_s(writes: Mapping[str, float], period_s: float) -> float:
    """Return the total extra wait, in seconds, that a change of leader causes."""
    return sum(writes.values()) * MOVE_S / period_s * MOVE_S / 2
