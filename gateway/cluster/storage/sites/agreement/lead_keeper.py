"""Keeps the lead of each rule going: asks the other sites how far they are, renews it, and hands it over.

The keys themselves travel by the stream of changes.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, NoReturn

from gateway.cluster.rule_guards import Lead
from gateway.cluster.storage.sites.agent_store import NotAgent
from gateway.cluster.storage.sites.agreement.lead_peers import Peer
from gateway.cluster.storage.sites.agreement.lead_records import (
    Announce,
    AskProgress,
    HandOver,
    Progress,
    Pull,
    is_same,
)
from gateway.cluster.storage.sites.agreement.leads import ASK_S, Leads
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.ports import SiteLines, SiteRefused, SiteSilent, Urgency
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

EVERY_S: Final = 5.0  # between two requests to a site, and between two renewals
AGAIN_S: Final = 1.0
SOON_S: Final = 0.05  # the first pause while this site catches up; it doubles up to `AGAIN_S`
HURRY_S: Final = 2.0  # without progress, until policies no longer hold back keys that writes wait for
HURRIED_MAX: Final = 64  # keys at once
HAND_OVER_S: Final = 20.0
SILENT_S: Final = 10.0  # of the leader, until the witness is asked for its lead
STALE_S: Final = 60.0  # age of a copy that is a warning


class LeadKeeper:
    """`run` it."""

    def __init__(self, lines: SiteLines, leads: Leads, stream: ChangeStream) -> None:
        self._lines: Final = lines
        self._leads: Final = leads
        self._stream: Final = stream
        self._now_s: Final = asyncio.get_running_loop().time
        self._heard_s: Final = {rule.match: self._now_s() for rule in leads.rules}  # from the leader
        self._current_s: Final = dict(self._heard_s)  # the copy has all that was written before

    async def run(self) -> None:
        """Until cancelled. Raises `NotAgent`."""
        async with asyncio.TaskGroup() as tasks:
            for rule in self._leads.rules:
                for site in self._leads.peers(rule):
                    tasks.create_task(self._repeat(rule, partial(self._poll, rule, site)))
                if rule.take_over == "automatic":
                    tasks.create_task(self._repeat(rule, partial(self._renew, rule)))

    async def _repeat(self, rule: SiteRule, step: Callable[[], Awaitable[float]]) -> None:
        """`step` returns the pause before its next call. A change of the lead ends the pause."""
        while True:
            lead = self._leads.of(rule)
            try:
                pause_s = await step()
            except NotAgent:
                raise
            except GatewayError as error:
                _log.info("a step of the lead is retried", extra={"keys": rule.match, "reason": str(error)})
                pause_s = AGAIN_S
            await self._leads.wait_for_change(rule, lead, pause_s)

    # Other sites

    async def _poll(self, rule: SiteRule, site: str) -> float:
        leads = self._leads
        peer = leads.peers(rule)[site]
        if leads.is_own(rule):
            self._heard_s[rule.match] = self._current_s[rule.match] = self._now_s()
        await leads.store_guard(rule)
        if not self._lines.is_reached(site):
            peer.moved_s = None
            return EVERY_S if peer.is_caught_up else AGAIN_S
        if peer.moved_s is None:
            peer.moved_s = self._now_s()
        try:
            await self._ask(rule, site, peer)
        except SiteSilent:
            peer.is_silent = True
        except SiteRefused:  # it has another rule, which the stream reports
            peer.is_silent, peer.is_paused = False, True
        await leads.note_whole(rule)
        await leads.store_guard(rule)
        if peer.is_caught_up or peer.is_paused:
            return EVERY_S
        return min(AGAIN_S, max(SOON_S, self._now_s() - peer.moved_s))

    async def _ask(self, rule: SiteRule, site: str, peer: Peer) -> None:
        lead, level = self._leads.of(rule), self._stream.level(site)
        ask = partial(self._lines.ask, site, urgency=Urgency.URGENT, within_s=ASK_S)
        # Until this agent has greeted the site, its answer may be about a store that this site has lost.
        if not level or not (peer.is_caught_up or self._stream.is_compared(site)):
            found: Lead = await ask(Announce(rule.match, lead))
        else:
            is_stalled = self._now_s() - (peer.moved_s or 0.0) > HURRY_S
            is_urgent = is_stalled and site in self._leads.awaited(rule)
            progress: Progress = await ask(AskProgress(rule.match, lead, peer.target, is_urgent))
            if peer.progress is None or peer.progress.missing != progress.missing:
                peer.moved_s = self._now_s()
            peer.progress = progress
            peer.target = 0 if progress.has_all else peer.target or progress.place
            peer.is_caught_up |= progress.has_all
            if progress.lead.site == site and progress.missing is not None:
                self._current_s[rule.match] = self._now_s() - progress.behind_s
            found = progress.lead
        peer.is_silent, peer.is_paused = False, level == 0 or bool(self._stream.why_paused(site, rule.match))
        await self._leads.learn(rule, site, found)
        if found.site == site:
            self._heard_s[rule.match] = self._now_s()

    async def report(self, sender: str, request: AskProgress) -> Progress:
        """Answer `AskProgress`. Raises `GatewayError`."""
        rule = self._leads.rule(request.match)
        await self._leads.learn(rule, sender, request.lead)
        place = await self._stream.catch_up()
        if request.is_urgent:
            with suppress(TimeoutError):
                async with asyncio.timeout(HURRY_S):
                    await self._hurry(rule, sender)
        lacking = [lag for lag in self._stream.backlogs() if (lag.site, lag.match) == (sender, rule.match)]
        return Progress(
            self._leads.of(rule),
            self._leads.standing(rule),
            place,
            has_all=self._stream.has_all(sender, rule.match, request.place or place),
            missing=sum(lag.keys for lag in lacking) if self._stream.is_compared(sender) else None,
            behind_s=max([0.0, *[lag.oldest_s for lag in lacking]]),
        )

    async def _hurry(self, rule: SiteRule, site: str) -> None:
        """Send what a site lacks, whatever the policies say. The stream retries and reports what fails."""
        stream = self._stream
        keys = [key for key, _ in stream.lacking(site, rule.match)]

        async def send(key: bytes) -> None:
            with suppress(GatewayError):
                await stream.send_now(site, key)

        for first in range(0, len(keys) if stream.is_compared(site) else 0, HURRIED_MAX):
            await asyncio.gather(*map(send, keys[first : first + HURRIED_MAX]))

    async def refuse_pull(self, sender: str, request: Pull) -> NoReturn:
        """Refuse a copy of the previous release: it would delete every key that this site lacks."""
        raise GatewayError(f"{request.match} is paused: upgrade {sender} to the release of {self._lines.own}")

    def check_release(self, rule: SiteRule, site: str) -> None:
        """Raise `GatewayError` if a site runs the previous release."""
        if self._stream.level(site) == 0:
            raise GatewayError(f"{rule.match} is paused: upgrade {site} to the release of {self._lines.own}")

    # The age of copies

    def silent_s(self, rule: SiteRule) -> float:
        """Return the time since the leader last answered."""
        return self._now_s() - self._heard_s[rule.match]

    def lag(self, rule: SiteRule) -> tuple[int | None, float]:
        """Return how many keys the copy here lacks (None: unknown), and for how long it may lack changes."""
        peer = self._leads.peers(rule).get(self._leads.of(rule).site)
        if peer is None:
            return 0, 0.0
        missing = None if peer.progress is None else peer.progress.missing
        return missing, self._now_s() - self._current_s[rule.match]

    def troubles(self) -> Iterator[str]:
        """Yield a warning for each stale copy, and for each changed `lead` that has no effect yet."""
        for rule in self._leads.rules:
            leader, (missing, age_s) = self._leads.of(rule).site, self.lag(rule)
            if self._leads.is_overridden(rule):
                yield (
                    f"{rule.match}: `lead` names {rule.lead}, but {leader} still leads: give all sites the "
                    f'same rule, then run `gateway cluster give-back "{rule.match}"` at {leader}'
                )
            if age_s > STALE_S and not self._stream.why_paused(leader, rule.match):
                why = f"it lacks changes of {missing} keys" if missing else "it may lack changes"
                yield f"{rule.match}: the copy here is stale: {why} from {leader}"
            for site, peer in self._leads.peers(rule).items() if leader == self._lines.own else ():
                if not peer.is_caught_up and peer.progress is not None and peer.progress.missing:
                    yield f"{rule.match}: this site leads, but still lacks keys that {site} has"
        led = {rule.match for rule in self._leads.rules if self._leads.of(rule).site == self._lines.own}
        for lag in self._stream.backlogs() if led else ():
            if lag.match in led and lag.oldest_s > STALE_S and self._lines.is_reached(lag.site):
                yield f"{lag.match}: the copy at {lag.site} is behind by {lag.keys} keys, although it answers"

    # Changes of the lead

    async def _renew(self, rule: SiteRule) -> float:
        leads = self._leads
        if leads.is_own(rule):
            self._heard_s[rule.match] = self._now_s()
        is_missed, asked_s = self.silent_s(rule) > SILENT_S, self._now_s()
        if is_missed or leads.of(rule).site == self._lines.own:
            await leads.renew(rule, is_wanted=is_missed)
        if leads.is_own(rule):  # after a timeout, a whole pause would outlast the lease
            return EVERY_S if self._now_s() < asked_s + ASK_S - SOON_S else SOON_S
        return AGAIN_S / 4 if leads.of(rule).site == self._lines.own and not is_missed else AGAIN_S

    async def hand_over(self, sender: str, request: HandOver) -> Lead:
        """Give the lead to the site that asks. Raises `GatewayError`."""
        return await self.give(self._leads.rule(request.match), sender)

    async def give(self, rule: SiteRule, site: str) -> Lead:
        """Stop writing these keys, and let another site lead once it has them all. Raises `GatewayError`."""
        leads = self._leads
        if leads.of(rule).site != self._lines.own:
            raise GatewayError(f"{leads.of(rule).site} leads {rule.match}")
        if site not in leads.peers(rule):
            raise GatewayError(f"found {site}, expected another site that has {rule.match}")
        self.check_release(rule, site)
        if refusal := leads.hand_over_refusal(rule):
            raise GatewayError(refusal)
        before = leads.of(rule)
        try:
            await leads.stop(rule, site)
            async with asyncio.timeout(HAND_OVER_S):
                place = await self._stream.catch_up()
                while not self._stream.has_all(site, rule.match, place):
                    await self._hurry(rule, site)
                    await asyncio.sleep(SOON_S * 4)
            if not is_same(leads.of(rule), before):
                raise GatewayError(f"{leads.of(rule).site} leads {rule.match}")
            lead = await leads.give(rule, site)
            await leads.announce(rule, site)
            return lead
        except TimeoutError:
            raise GatewayError(f"{site} does not have everything yet: {rule.match} stays here") from None
        finally:
            await leads.go_on(rule)
