"""The policy `latency`: move the leadership of keys to the site whose programs write them most."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Final, Protocol

from gateway.cluster.replication.decision import Verdict
from gateway.cluster.replication.latency import LeaderChoice
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.ports import SiteLines
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

LOCAL_WRITE_S: Final = 0.005  # approximate latency of a write that is confirmed locally
POLICY: Final = "latency"


class LeadershipPort(Protocol):
    """The interface for querying and transferring leadership. Implemented by `Agreement`."""

    def leader_of(self, match: str) -> str:
        """Return the site that leads the keys of a rule."""
        ...

    async def transfer_leadership(self, match: str, site: str) -> None:
        """Transfer the leadership of a rule to another site. Raises `GatewayError`."""
        ...


class NearestLeader:
    """Chooses the leading site of each rule. Call `record_writes` with counts, and `end_hour` hourly."""

    def __init__(self, lines: SiteLines, rules: Sequence[SiteRule], leads: LeadershipPort) -> None:
        self._lines: Final = lines
        self._leads: Final = leads
        self._choices: Final = {
            rule.match: LeaderChoice(rule.at)
            for rule in rules
            if rule.lead and POLICY in rule.policies and lines.local_site in rule.at
        }
        self._writes: Final[dict[str, dict[str, float]]] = {}
        self._delays: Final[dict[tuple[str, str], float]] = {}

    def __bool__(self) -> bool:
        return bool(self._choices)

    def delays(self) -> dict[str, float]:
        """Return the round-trip time to each reachable site, in seconds."""
        figures = {site: self._lines.metrics(site) for site in self._lines.others}
        return {site: measured.round_trip_s for site, measured in figures.items() if measured is not None}

    def record_writes(self, site: str, writes: Mapping[str, int], delays: Mapping[str, float]) -> None:
        """Record a site's attempted writes by rule, and its round-trip times to the other sites."""
        for match, count in writes.items():
            if match in self._choices:
                by_site = self._writes.setdefault(match, {})
                by_site[site] = by_site.get(site, 0.0) + count
        for other, delay_s in delays.items():
            self._delays[site, other] = delay_s + LOCAL_WRITE_S

    async def end_hour(self) -> None:
        """Determine the best leader of each rule, and hand over the leadership if this site holds it."""
        own_site = self._lines.local_site
        self.record_writes(own_site, {}, self.delays())
        for site in (own_site, *self._lines.others):
            self._delays[site, site] = LOCAL_WRITE_S
        for match, choice in self._choices.items():
            leader = self._leads.leader_of(match)
            best = choice.measure(leader, self._writes.pop(match, {}), self._delays)
            if leader == own_site != best and self._lines.is_reachable(best):
                try:
                    await self._leads.transfer_leadership(match, best)
                except GatewayError as error:
                    _log.info(
                        "cannot transfer leadership to a nearer site",
                        extra={"site": best, "reason": str(error)},
                    )

    def verdicts(self, match: str) -> Collection[Verdict]:
        """Return the current leader, and how long clients would wait with each alternative."""
        choice = self._choices.get(match)
        if choice is None:
            return ()
        leader, waits_s = self._leads.leader_of(match), choice.waits_s
        nearest = f"{min(waits_s, key=waits_s.__getitem__)} is the nearest"
        summary = f"{leader} leads, {nearest if any(waits_s.values()) else 'no writes are counted yet'}"
        figures = {f"seconds of waiting per hour if {site} leads": wait_s for site, wait_s in waits_s.items()}
        return (Verdict(policy=POLICY, says=summary, figures=figures),)
