"""The state of a rule's other sites, as learned since the agent started or the leader last changed."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from gateway.cluster.replication.intelligent import WAIT
from gateway.cluster.rule_guards import RuleLeader
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.agreement.leadership_records import Progress, Standing, is_same
from gateway.cluster.storage.sites.ports import SiteLines

CONNECT_WAIT_S: Final = 3.0  # how long a new agent waits for connections before it accepts writes
CONNECT_WAIT_NEW_S: Final = 7.0  # the same if this site never had a complete copy
COMPARE_TIMEOUT_S: Final = 60.0  # how long writes wait for a comparison
STALL_TIMEOUT_S: Final = 20.0  # how long writes wait if no missing key arrives


class Peer(msgspec.Struct):
    """The state of another site under the current leadership."""

    agreed_s: float | None = None  # when it last confirmed the current leader
    progress: Progress | None = None  # its last response
    moved_s: float | None = None  # when it was first polled, or the number of missing keys last changed
    target: int = 0  # the stream position up to which this site needs its changes
    is_caught_up: bool = False  # this site has all its changes up to `target`
    is_silent: bool = False  # the last request timed out
    is_paused: bool = False  # it has a different rule

    def may_have_confirmed(self, epoch: int) -> bool:
        """Return whether the peer may have confirmed a write of an earlier epoch that this site has not
        received.
        """
        return not self.is_caught_up or self.progress is None or epoch <= self.progress.standing.unsure_epoch


class Peers:
    """The `Peer` records of all rules. It runs no task: `LeadershipManager` updates the records."""

    def __init__(self, lines: SiteLines) -> None:
        self._lines: Final = lines
        self._now_s: Final = asyncio.get_running_loop().time
        self._started_s: Final = self._now_s()
        self._by_rule: Final[dict[str, tuple[RuleLeader, dict[str, Peer]]]] = {}  # by match

    def for_rule(self, rule: SiteRule, lead: RuleLeader) -> dict[str, Peer]:
        """Return the other sites by name. Their state is reset when the leadership changes."""
        cached = self._by_rule.get(rule.match)
        if cached is None or not is_same(cached[0], lead):
            others = [site for site in rule.at if site != self._lines.local_site]
            cached = self._by_rule[rule.match] = lead, {site: Peer() for site in others}
        return cached[1]

    def awaited_sites(self, rule: SiteRule, lead: RuleLeader, standing: Standing) -> list[str]:
        """Return the sites whose keys this site, as the leader, needs before it accepts writes."""
        now_s = self._now_s()
        is_connecting = now_s < self._started_s + (
            CONNECT_WAIT_S if standing.is_whole else CONNECT_WAIT_NEW_S
        )
        is_strict = may_wait(rule) and rule.alone == "refuse"
        is_complete = standing.is_whole and standing.unsure_epoch < max(1, lead.epoch - 1)
        awaited = []
        for site, peer in self.for_rule(rule, lead).items():
            if peer.is_caught_up or peer.is_paused:
                continue
            # An unresponsive site could confirm a write a moment later, although it holds a newer value.
            matters = is_strict and not (is_complete and site == standing.previous)
            is_reachable = self._lines.is_reachable(site) and (matters or not peer.is_silent)
            is_counted = peer.progress is not None and peer.progress.missing is not None
            timeout_s = STALL_TIMEOUT_S if is_counted else COMPARE_TIMEOUT_S
            is_moving = peer.moved_s is None or now_s < peer.moved_s + timeout_s
            if is_connecting or (is_reachable and is_moving):
                awaited.append(site)
        return awaited


def may_wait(rule: SiteRule) -> bool:
    """Return whether writes under a rule may have to wait for another site's confirmation."""
    return WAIT in {rule.send, *rule.send_by_analyst}
