"""The latency policy: choose the leading site of a prefix so that clients' total write latency is lowest."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, TypeAlias

SMOOTHING_WEIGHT: Final = 0.7  # smoothing weight of the latest period
IMPROVEMENT_THRESHOLD: Final = 0.8  # move only if the wait falls below this fraction of the current one
PERIOD_S: Final = 3600.0
MOVE_S: Final = 2.0  # how long writes are blocked while leadership moves

Delays: TypeAlias = Mapping[tuple[str, str], float]
"""Write latency in seconds by (client site, leading site), including pairs of the same site."""


class LeaderChoice:
    """Chooses the leading site of one prefix. Call `measure` hourly."""

    def __init__(self, sites: Collection[str]) -> None:
        """Initialise the choice. `sites` are the candidates."""
        self._writes: dict[str, float] = {}
        self.waits_s = dict.fromkeys(sites, 0.0)  # the clients' expected wait per period, by leading site

    def measure(self, leader: str, writes: Mapping[str, float], delays: Delays) -> str:
        """Record each site's number of writes in the last period, and return the site that should lead."""
        for site in {**self._writes, **writes}:
            before = self._writes.get(site, 0.0)
            self._writes[site] = before + SMOOTHING_WEIGHT * (writes.get(site, 0.0) - before)
        waits_s = self.waits_s = {site: total_latency_s(site, self._writes, delays) for site in self.waits_s}
        best = min(waits_s, key=waits_s.__getitem__)
        move_s = leader_change_cost_s(self._writes, PERIOD_S)
        return best if waits_s[best] + move_s < IMPROVEMENT_THRESHOLD * waits_s.get(leader, 0.0) else leader


def total_latency_s(leader: str, writes: Mapping[str, float], delays: Delays) -> float:
    """Return the clients' total write latency, in seconds, if the given site leads."""
    return sum([count * delays.get((site, leader), 0.0) for site, count in writes.items()])


def leader_change_cost_s(writes: Mapping[str, float], period_s: float) -> float:
    """Return the total extra wait, in seconds, that a change of leader causes."""
    return sum(writes.values()) * MOVE_S / period_s * MOVE_S / 2
