"""Moves the lead of keys to the site whose programs write them most: the policy `latency`."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Final, Protocol

from gateway.cluster.replication.decision import Verdict
from gateway.cluster.replication.latency import LeadChoice
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.ports import SiteLines
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

LOCAL_S: Final = 0.005  # of a write that its own site confirms, about
POLICY: Final = "latency"


class LeadPort(Protocol):
    """Who leads, and how that changes: `Agreement`."""

    def lead_of(self, match: str) -> str:
        """The site that writes the keys of a rule."""
        ...

    async def give_lead(self, match: str, site: str) -> None:
        """Have another site write them. Raises `GatewayError`."""
        ...


class NearestLead:
    """`hear` what programs write, `end_hour` each hour, `end_day` each day."""

    def __init__(self, lines: SiteLines, rules: Sequence[SiteRule], leads: LeadPort) -> None:
        self._lines: Final = lines
        self._leads: Final = leads
        self._choices: Final = {
            rule.match: LeadChoice(rule.at, rule.lead)
            for rule in rules
            if rule.lead and POLICY in rule.policies and lines.own in rule.at
        }
        self._writes: Final[dict[str, dict[str, float]]] = {}
        self._delays: Final[dict[tuple[str, str], float]] = {}

    def __bool__(self) -> bool:
        return bool(self._choices)

    def delays(self) -> dict[str, float]:
        """How long a question to each other site takes, in seconds."""
        figures = {site: self._lines.figures(site) for site in self._lines.others}
        return {site: one.round_trip_s for site, one in figures.items() if one is not None}

    def hear(self, site: str, writes: Mapping[str, int], delays: Mapping[str, float]) -> None:
        """What programs at a site wrote or wanted to write, by rule, and its round trips."""
        for match, count in writes.items():
            if match in self._choices:
                found = self._writes.setdefault(match, {})
                found[site] = found.get(site, 0.0) + count
        for other, delay_s in delays.items():
            self._delays[site, other] = delay_s + LOCAL_S

    async def end_hour(self) -> None:
        """Look who should lead. The site that does gives the lead away."""
        own = self._lines.own
        self.hear(own, {}, self.delays())
        for site in (own, *self._lines.others):
            self._delays[site, site] = LOCAL_S
        for match, choice in self._choices.items():
            best = choice.measure(self._writes.pop(match, {}), self._delays)
            if self._leads.lead_of(match) == own != best and self._lines.is_reached(best):
                try:
                    await self._leads.give_lead(match, best)
                except GatewayError as error:
                    _log.info("another site could lead", extra={"site": best, "reason": str(error)})

    def end_day(self) -> None:
        """Choose between the policy and each fixed site."""
        for choice in self._choices.values():
            choice.rivals.end_day()

    def verdicts(self, match: str) -> Collection[Verdict]:
        """Who leads, and what clients would have waited with each choice."""
        choice = self._choices.get(match)
        if choice is None:
            return ()
        says = f"{self._leads.lead_of(match)} leads, {choice.lead} is the nearest"
        return (Verdict(policy=POLICY, says=says, rivals=choice.rivals.totals(), unit="s that clients wait"),)
