"""Maintain the leadership of each rule: poll the other sites' progress, renew the lease, and hand it over.

The keys themselves are replicated by the change stream.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from gateway.cluster.rule_guards import RuleLeader
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.agent_store import NotAgentError
from gateway.cluster.storage.sites.agreement.leadership_peers import Peer
from gateway.cluster.storage.sites.agreement.leadership_records import (
    Announce,
    AskProgress,
    HandOver,
    Progress,
    is_same,
)
from gateway.cluster.storage.sites.agreement.leads import REQUEST_TIMEOUT_S, Leads
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import SiteLines, SiteRejectedError, SiteUnreachableError, Urgency
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

POLL_INTERVAL_S: Final = 5.0  # interval between requests to a site, and between renewals
RETRY_DELAY_S: Final = 1.0
INITIAL_DELAY_S: Final = 0.05  # initial delay while this site catches up; it doubles up to `RETRY_DELAY_S`
# after this long without progress, keys that writes wait for bypass the policies
EXPEDITE_AFTER_S: Final = 2.0
EXPEDITED_MAX: Final = 64  # keys sent concurrently
HAND_OVER_TIMEOUT_S: Final = 20.0
LEADER_TIMEOUT_S: Final = 10.0  # the witness is asked for the leadership after the leader is silent this long
STALE_S: Final = 60.0  # a copy older than this raises a warning


class LeadershipManager:
    """The background tasks that maintain leadership. Start them with `run`."""

    def __init__(self, lines: SiteLines, leads: Leads, stream: ChangeStream) -> None:
        self._lines: Final = lines
        self._leads: Final = leads
        self._stream: Final = stream
        self._now_s: Final = asyncio.get_running_loop().time
        # time of the last response from the leader
        self._last_response_s: Final = {rule.match: self._now_s() for rule in leads.rules}
        self._current_s: Final = dict(self._last_response_s)  # the copy has every write made before this time

    async def run(self) -> None:
        """Poll the other sites and renew leases until cancelled. Raises `NotAgentError`."""
        async with asyncio.TaskGroup() as tasks:
            for rule in self._leads.rules:
                for site in self._leads.peers(rule):
                    tasks.create_task(self._repeat(rule, partial(self._poll, rule, site)))
                if rule.take_over == "automatic":
                    tasks.create_task(self._repeat(rule, partial(self._renew, rule)))

    async def _repeat(self, rule: SiteRule, step: Callable[[], Awaitable[float]]) -> None:
        """Call `step` repeatedly.

        It returns the delay before its next call; a change of leader cuts the delay short.
        """
        while True:
            lead = self._leads.for_rule(rule)
            try:
                pause_s = await step()
            except NotAgentError:
                raise
            except GatewayError as error:
                _log.info(
                    "leadership maintenance failed, will retry",
                    extra={"keys": rule.match, "reason": str(error)},
                )
                pause_s = RETRY_DELAY_S
            await self._leads.wait_for_change(rule, lead, pause_s)

    # Other sites

    async def _poll(self, rule: SiteRule, site: str) -> float:
        leads = self._leads
        peer = leads.peers(rule)[site]
        if leads.is_local_leader(rule):
            self._last_response_s[rule.match] = self._current_s[rule.match] = self._now_s()
        await leads.store_guard(rule)
        if not self._lines.is_reachable(site):
            peer.moved_s = None
            return POLL_INTERVAL_S if peer.is_caught_up else RETRY_DELAY_S
        if peer.moved_s is None:
            peer.moved_s = self._now_s()
        try:
            await self._query_peer(rule, site, peer)
        except SiteUnreachableError:
            peer.is_silent = True
        except SiteRejectedError:  # the site has a different rule, which the stream reports
            peer.is_silent, peer.is_paused = False, True
        await leads.record_complete_copy(rule)
        await leads.store_guard(rule)
        if peer.is_caught_up or peer.is_paused:
            return POLL_INTERVAL_S
        return min(RETRY_DELAY_S, max(INITIAL_DELAY_S, self._now_s() - peer.moved_s))

    async def _query_peer(self, rule: SiteRule, site: str, peer: Peer) -> None:
        lead = self._leads.for_rule(rule)
        send_request = partial(self._lines.request, site, urgency=Urgency.URGENT, within_s=REQUEST_TIMEOUT_S)
        # Before this agent's handshake with the site, its response may refer to a store that this site has
        # lost.
        if not self._stream.has_greeted(site) or not (peer.is_caught_up or self._stream.is_compared(site)):
            remote_lead: RuleLeader = await send_request(Announce(rule.match, lead))
        else:
            is_stalled = self._now_s() - (peer.moved_s or 0.0) > EXPEDITE_AFTER_S
            is_urgent = is_stalled and site in self._leads.awaited_sites(rule)
            progress: Progress = await send_request(AskProgress(rule.match, lead, peer.target, is_urgent))
            if peer.progress is None or peer.progress.missing != progress.missing:
                peer.moved_s = self._now_s()
            peer.progress = progress
            peer.target = 0 if progress.has_all else peer.target or progress.place
            peer.is_caught_up |= progress.has_all
            if progress.lead.site == site and progress.missing is not None:
                self._current_s[rule.match] = self._now_s() - progress.behind_s
            remote_lead = progress.lead
        peer.is_silent, peer.is_paused = False, bool(self._stream.why_paused(site, rule.match))
        await self._leads.learn(rule, site, remote_lead)
        if remote_lead.site == site:
            self._last_response_s[rule.match] = self._now_s()

    async def report(self, sender: str, request: AskProgress) -> Progress:
        """Handle an `AskProgress` request. Raises `GatewayError`."""
        rule = self._leads.rule(request.match)
        await self._leads.learn(rule, sender, request.lead)
        position = await self._stream.catch_up()
        if request.is_urgent:
            with suppress(TimeoutError):
                async with asyncio.timeout(EXPEDITE_AFTER_S):
                    await self._expedite(rule, sender)
        backlogs = [lag for lag in self._stream.backlogs() if (lag.site, lag.match) == (sender, rule.match)]
        return Progress(
            self._leads.for_rule(rule),
            self._leads.standing(rule),
            position,
            has_all=self._stream.has_all(sender, rule.match, request.place or position),
            missing=sum(lag.keys for lag in backlogs) if self._stream.is_compared(sender) else None,
            behind_s=max([0.0, *[lag.oldest_s for lag in backlogs]]),
        )

    async def _expedite(self, rule: SiteRule, site: str) -> None:
        """Send the keys that a site lacks, bypassing the policies.

        The stream retries and reports any failures.
        """
        stream = self._stream
        keys = [key for key, _ in stream.lacking(site, rule.match)]

        async def send(key: bytes) -> None:
            with suppress(GatewayError):
                await stream.send_now(site, key)

        for first in range(0, len(keys) if stream.is_compared(site) else 0, EXPEDITED_MAX):
            await asyncio.gather(*map(send, keys[first : first + EXPEDITED_MAX]))

    # The age of copies

    def seconds_since_response(self, rule: SiteRule) -> float:
        """Return the seconds since the leader last responded."""
        return self._now_s() - self._last_response_s[rule.match]

    def lag(self, rule: SiteRule) -> tuple[int | None, float]:
        """Return how many keys the local copy lacks (None if unknown), and how many seconds it
        may be behind.
        """
        peer = self._leads.peers(rule).get(self._leads.for_rule(rule).site)
        if peer is None:
            return 0, 0.0
        missing = None if peer.progress is None else peer.progress.missing
        return missing, self._now_s() - self._current_s[rule.match]

    def warnings(self) -> Iterator[str]:
        """Yield a warning for each stale copy, and for each changed `lead` that has no effect yet."""
        for rule in self._leads.rules:
            leader, (missing, age_s) = self._leads.for_rule(rule).site, self.lag(rule)
            if self._leads.is_overridden(rule):
                yield (
                    f"{rule.match}: `lead` names {rule.lead}, but {leader} still leads: give all sites the "
                    f'same rule, then run `gateway cluster give-back "{rule.match}"` at {leader}'
                )
            if age_s > STALE_S and not self._stream.why_paused(leader, rule.match):
                detail = f"it lacks changes to {missing} keys" if missing else "it may lack changes"
                yield f"{rule.match}: the local copy is stale: {detail} from {leader}"
            for site, peer in self._leads.peers(rule).items() if leader == self._lines.local_site else ():
                if not peer.is_caught_up and peer.progress is not None and peer.progress.missing:
                    yield f"{rule.match}: this site leads, but still lacks keys that {site} has"
        led = {
            rule.match
            for rule in self._leads.rules
            if self._leads.for_rule(rule).site == self._lines.local_site
        }
        for lag in self._stream.backlogs() if led else ():
            if lag.match in led and lag.oldest_s > STALE_S and self._lines.is_reachable(lag.site):
                yield (
                    f"{lag.match}: the copy at {lag.site} is {lag.keys} keys behind, although the site is "
                    "reachable"
                )

    # Changes of leadership

    async def _renew(self, rule: SiteRule) -> float:
        leads = self._leads
        if leads.is_local_leader(rule):
            self._last_response_s[rule.match] = self._now_s()
        is_leader_silent, requested_s = self.seconds_since_response(rule) > LEADER_TIMEOUT_S, self._now_s()
        if is_leader_silent or leads.for_rule(rule).site == self._lines.local_site:
            await leads.renew(rule, is_wanted=is_leader_silent)
        if leads.is_local_leader(rule):  # after a timeout, a full interval would outlast the lease
            return (
                POLL_INTERVAL_S
                if self._now_s() < requested_s + REQUEST_TIMEOUT_S - INITIAL_DELAY_S
                else INITIAL_DELAY_S
            )
        return (
            RETRY_DELAY_S / 4
            if leads.for_rule(rule).site == self._lines.local_site and not is_leader_silent
            else RETRY_DELAY_S
        )

    async def hand_over(self, sender: str, request: HandOver) -> RuleLeader:
        """Hand the leadership over to the requesting site. Raises `GatewayError`."""
        return await self.transfer(self._leads.rule(request.match), sender)

    async def transfer(self, rule: SiteRule, site: str) -> RuleLeader:
        """Stop writing a rule's keys, and transfer the leadership once `site` has caught up.

        Raises `GatewayError`.
        """
        leads = self._leads
        if leads.for_rule(rule).site != self._lines.local_site:
            raise GatewayError(f"{leads.for_rule(rule).site} leads {rule.match}")
        if site not in leads.peers(rule):
            raise GatewayError(f"found {site}, expected another site that has {rule.match}")
        if reason := leads.hand_over_rejection_reason(rule):
            raise GatewayError(reason)
        before = leads.for_rule(rule)
        try:
            await leads.pause_writes(rule, site)
            async with asyncio.timeout(HAND_OVER_TIMEOUT_S):
                position = await self._stream.catch_up()
                while not self._stream.has_all(site, rule.match, position):
                    await self._expedite(rule, site)
                    await asyncio.sleep(INITIAL_DELAY_S * 4)
            if not is_same(leads.for_rule(rule), before):
                raise GatewayError(f"{leads.for_rule(rule).site} leads {rule.match}")
            lead = await leads.transfer(rule, site)
            await leads.announce(rule, site)
            return lead
        except TimeoutError:
            raise GatewayError(f"{site} has not caught up yet: this site still leads {rule.match}") from None
        finally:
            await leads.resume_writes(rule)
