"""This site's view of which site leads each rule that has a leader."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from gateway.cluster.keyvalue.guards import guard_of_prefix
from gateway.cluster.keyvalue.rejections import AGENT_WRITES
from gateway.cluster.rule_guards import (
    COMPARING,
    LEADS,
    RuleLeader,
    decode_lead,
    guard_text,
    prefix_of,
    read_leader,
)
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.leadership_peers import Peer, Peers
from gateway.cluster.storage.sites.agreement.leadership_records import (
    DEPOSED,
    FOLLOWED,
    STANDINGS,
    Announce,
    Grant,
    Renew,
    Standing,
    decode_cursor,
    decode_standing,
    encode,
    is_same,
)
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.witness import DRIFT, LEASE_S
from gateway.cluster.storage.sites.changes.records import IDENTITY
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import SiteLines, SiteRejectedError, SiteUnreachableError
from gateway.cluster.storage.sites.store_steps import retry_until_response, unchanged_condition
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

REQUEST_TIMEOUT_S: Final = 5.0
READY_TIMEOUT_S: Final = 3.0  # how long a change of leader waits for the new leader to accept writes
POLL_INTERVAL_S: Final = 0.05
COMMAND_S: Final = 4.0  # maximum time from confirming that this site leads until a command has been sent
_HANDED_OVER: Final = "is about to lead these keys: try again"


class Leads:
    """The leadership state of all rules.

    A leadership passed to `adopt` takes effect at once, because only the agent writes keys that another site
    leads.
    """

    def __init__(
        self,
        lines: SiteLines,
        store: AgentStore,
        rules: AgreementRules,
        stream: ChangeStream,
        *,
        clock: Clock,
    ) -> None:
        """Create the state.

        Do this before the stream runs, because it checks whether the store ever had an agent.
        """
        self._stream: Final = stream
        self._peers: Final = Peers(lines)
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._clock: Final = clock
        # by rule: until when the witness's lease is certain to last
        self._until_ns: Final[dict[str, int]] = {}
        # by rule: a counter that invalidates late responses from the witness
        self._generations: Final[dict[str, int]] = {}
        # by rule: the site to which the leadership is being handed over
        self._successors: Final[dict[str, str]] = {}
        self._changed = asyncio.Event()
        self.is_loaded = False  # whether everything written before this agent started has a version
        self.rules: Final[Sequence[SiteRule]] = [
            rule for rule in rules.all if rule.lead and rules.own in rule.at
        ]
        self._first_standings: Final = {rule.match: self._first_standing(rule) for rule in self.rules}

    def rule(self, match: str) -> SiteRule:
        """Return the rule with this `match`. Raises `GatewayError` if it has no leader or does not exist."""
        for rule in self.rules:
            if rule.match == match:
                return rule
        matches = ", ".join(rule.match for rule in self.rules) or "the rules with `lead`, but there are none"
        raise GatewayError(f"found {match}, expected one of {matches}")

    def for_rule(self, rule: SiteRule) -> RuleLeader:
        """Return the current leadership of a rule."""
        return read_leader(rule, self._store.copy.get)

    def is_overridden(self, rule: SiteRule) -> bool:
        """Return whether the rule's `lead` was changed but another site still leads."""
        lead = self.for_rule(rule)
        is_changed = lead.epoch == 1 or self.standing(rule).configured not in {"", rule.lead}
        return is_changed and lead.site != rule.lead

    def is_local_leader(self, rule: SiteRule) -> bool:
        """Return whether this site currently leads the rule, with a valid lease if it needs one."""
        if self.for_rule(rule).site != self._rules.own:
            return False
        if rule.take_over != "automatic":
            return True
        return self._clock.monotonic_ns() < self._until_ns.get(rule.match, 0)

    def rejection_reason(self, rule: SiteRule, since: int = 0) -> str:
        """Return why this site may not write a rule's keys, or has not led them continuously since a
        revision.

        Return an empty string if it may.
        """
        if not rule.lead:
            return ""
        if self.is_local_leader(rule):
            if not since and (stopped := self.hand_over_rejection_reason(rule)):
                return stopped
            item = self._store.copy.get(LEADS + rule.match.encode())
            is_unbroken = not since or item is None or item.changed < since
            return "" if is_unbroken else "another site has been the leader in the meantime"
        lead = self.for_rule(rule)
        if lead.site != self._rules.own:
            return f"{lead.site} leads these keys"
        return f"{rule.witness} has not confirmed that this site still leads these keys"

    @property
    def commanding(self) -> SiteRule | None:
        """The first rule with `commands: true`, whose leader sends commands to devices, or None."""
        return next((rule for rule in self.rules if rule.commands), None)

    def command_rejection_reason(self) -> str:
        """Return why this site may not send commands to devices, or an empty string if it may for at least
        `COMMAND_S`.
        """
        rule = self.commanding
        if rule is None:
            return ""
        if self.for_rule(rule).site == self._rules.own and rule.take_over == "automatic":
            left_ns = self._until_ns.get(rule.match, 0) - self._clock.monotonic_ns()
            return (
                "" if left_ns > COMMAND_S * 1e9 else f"{rule.witness} has not confirmed that this site leads"
            )
        return self.rejection_reason(rule)

    # Other sites

    def peers(self, rule: SiteRule) -> dict[str, Peer]:
        """Return the state of the rule's other sites under the current leadership."""
        return self._peers.for_rule(rule, self.for_rule(rule))

    def awaited_sites(self, rule: SiteRule) -> list[str]:
        """Return the sites whose keys this site needs before it accepts writes; none unless it leads."""
        lead = self.for_rule(rule)
        if lead.site != self._rules.own or rule.match not in self._first_standings:
            return []
        return self._peers.awaited_sites(rule, lead, self.standing(rule))

    async def learn(self, rule: SiteRule, site: str, lead: RuleLeader) -> None:
        """Record the leadership that another site reports. Raises `GatewayError`."""
        if site not in self.peers(rule):
            raise GatewayError(f"found {site}, expected another site that has {rule.match}")
        await self.adopt(rule, lead)
        if is_same(lead, self.for_rule(rule)):
            self.peers(rule)[site].agreed_s = asyncio.get_running_loop().time()

    async def handle_announce(self, sender: str, request: Announce) -> RuleLeader:
        """Handle an `Announce` request."""
        rule = self.rule(request.match)
        await self.learn(rule, sender, request.lead)
        if sender == self.standing(rule).previous:  # the previous leader may be completing a hand-over
            await self.wait_until_ready(rule)
        return self.for_rule(rule)

    async def wait_until_ready(self, rule: SiteRule) -> None:
        """If this site leads, wait briefly until it accepts writes. Raises like `AgentStore.change`."""
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + READY_TIMEOUT_S
        while self.awaited_sites(rule) and now_s() < until_s:  # noqa: ASYNC110 - also depends on timeouts
            await asyncio.sleep(POLL_INTERVAL_S)
        await self.store_guard(rule)

    async def announce(self, rule: SiteRule, site: str) -> None:
        """Exchange the known leadership with another site, if it responds."""
        try:
            request = Announce(rule.match, self.for_rule(rule))
            remote_lead: RuleLeader = await self._lines.request(site, request, within_s=REQUEST_TIMEOUT_S)
        except (SiteUnreachableError, SiteRejectedError):
            return
        await self.learn(rule, site, remote_lead)

    # The local copy

    def standing(self, rule: SiteRule) -> Standing:
        """Return this site's persistent state about its copy of a rule's keys."""
        item = self._store.copy.get(STANDINGS + rule.match.encode())
        return self._first_standings[rule.match] if item is None else decode_standing(item.value)

    def _first_standing(self, rule: SiteRule) -> Standing:
        """Derive a rule's initial `Standing` from what the first 0.2.0 stored, if anything."""
        copy, match, lead = self._store.copy, rule.match.encode(), self.for_rule(rule)
        if (followed := copy.get(FOLLOWED + match)) is not None:
            return Standing(is_whole=True, unversioned_upto=decode_cursor(followed.value).after)
        if (deposed := copy.get(DEPOSED + match)) is not None:
            return Standing(is_whole=True, led_epoch=decode_lead(deposed.value).epoch - 1)
        if lead.site == self._rules.own and copy.get(IDENTITY) is not None:
            return Standing(is_whole=lead.after > 0, unversioned_upto=copy.revision)
        return Standing()

    async def migrate(self) -> None:
        """Store the initial `Standing` of each rule, and delete those of former rules.

        Raises like `AgentStore.change`.
        """
        copy = self._store.copy
        current_keys = {STANDINGS + rule.match.encode() for rule in self.rules}
        for rule in self.rules:
            key, standing = STANDINGS + rule.match.encode(), self.standing(rule)
            if not standing.configured or self.for_rule(rule).site == rule.lead:
                standing = replace(standing, configured=rule.lead)
            if copy.get(key) is None or standing != self.standing(rule):
                await self._store.change(
                    [Put(key, encode(standing))], checks=[unchanged_condition(copy, key)]
                )
        old = [key for key, _ in copy.range(STANDINGS, end_of(STANDINGS)) if key not in current_keys]
        old += [key for prefix in (FOLLOWED, DEPOSED) for key, _ in copy.range(prefix, end_of(prefix))]
        if self.rules:
            await self._stream.catch_up()  # the arbiter reads these to give the old keys their versions
        self.is_loaded = True
        if old:
            await self._store.change([Delete(key) for key in old])

    async def record_complete_copy(self, rule: SiteRule) -> None:
        """Record that this site has a complete copy, once it does. Raises like `AgentStore.change`."""
        copy, match = self._store.copy, rule.match.encode()
        lead, standing, peers = self.for_rule(rule), self.standing(rule), self.peers(rule)
        is_whole = all(peer.is_caught_up for peer in peers.values())
        if (leader := peers.get(lead.site)) is not None and leader.is_caught_up and leader.progress:
            is_whole |= leader.progress.standing.is_whole or lead.epoch == 1
        if is_whole and not standing.is_whole:
            operations = [Put(STANDINGS + match, encode(replace(standing, is_whole=True)))]
            await self._store.change(operations, checks=[unchanged_condition(copy, LEADS + match)])

    # Guards

    def guard(self, rule: SiteRule, lead: RuleLeader | None = None) -> bytes:
        """Return the guard text for a rule's keys, now or under a new `lead`. Empty means no guard."""
        own_site = self._rules.own
        for other in self._rules.all:
            if prefix_of(other) != prefix_of(rule):  # `a` and `a*` share a guard
                continue
            is_new = lead is not None and other is rule
            leader = lead.site if lead is not None and is_new else self.for_rule(other).site
            if leader == own_site and other.match in self._successors:
                return f"{AGENT_WRITES}, and {self._successors[other.match]} {_HANDED_OVER}".encode()
            if text := guard_text(other, own_site, leader):
                return text
            if leader == own_site and (is_new or self.awaited_sites(other)):
                return COMPARING
        return b""

    async def store_guard(self, rule: SiteRule) -> None:
        """Bring the guard of a rule's keys up to date. Raises like `AgentStore.change`."""
        copy, key = self._store.copy, guard_of_prefix(prefix_of(rule))
        while (text := self.guard(rule)) != (b"" if (item := copy.get(key)) is None else item.value):
            checks = [unchanged_condition(copy, key), unchanged_condition(copy, LEADS + rule.match.encode())]
            await self._store.change([Put(key, text) if text else Delete(key)], checks=checks)

    # Changes of leadership

    async def adopt(self, rule: SiteRule, lead: RuleLeader, *, is_taken: bool = False) -> None:
        """Store a leadership if it is newer than the known one. Raises like `AgentStore.change`.

        `is_taken` means that this site has just taken over from the leader that it followed.
        """
        copy, match = self._store.copy, rule.match.encode()
        if lead.is_newer(self.for_rule(rule)):
            self._end_lease(rule)
            await self._stream.catch_up()  # local changes get the epoch in which they were written
        while lead.is_newer(self.for_rule(rule)):
            self._end_lease(rule)
            standing = self._standing_under(rule, lead, is_taken=is_taken)
            guard, text = guard_of_prefix(prefix_of(rule)), self.guard(rule, lead)
            operations: list[Put | Delete] = [
                Put(LEADS + match, encode(lead)),
                Put(guard, text) if text else Delete(guard),
                Put(STANDINGS + match, encode(standing)),
            ]
            if (
                await self._store.change(operations, checks=[unchanged_condition(copy, LEADS + match)])
                is not None
            ):
                facts = {"keys": rule.match, "site": lead.site, "epoch": lead.epoch}
                _log.warning("leading site changed", extra=facts)
                self._changed.set()
                self._changed = asyncio.Event()
                return

    def _standing_under(self, rule: SiteRule, lead: RuleLeader, *, is_taken: bool) -> Standing:
        """Return the `Standing` to store with a new leadership."""
        before, own_site = self.for_rule(rule), self._rules.own
        leader, has_skipped = self.peers(rule).get(before.site), lead.epoch > before.epoch + 1
        standing = replace(self.standing(rule), previous=before.site, configured=rule.lead)
        if before.site == own_site:
            standing = replace(standing, led_epoch=before.epoch)
        # An agent cannot tell a restart from a restore until it has caught up with the leader.
        if has_skipped or (before.site != own_site and not (leader is not None and leader.is_caught_up)):
            standing = replace(standing, unsure_epoch=max(before.epoch, lead.epoch - 1))
        # A restored site also learns that it leads, but lacks what was written since its backup.
        has_followed = leader is not None and (is_taken or leader.agreed_s is not None)
        if lead.site == own_site and (has_skipped or not has_followed):
            standing = replace(standing, is_whole=False)
        return standing

    async def wait_for_change(self, rule: SiteRule, lead: RuleLeader, timeout_s: float) -> None:
        """Return when `lead` has been replaced, or after the timeout."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while is_same(self.for_rule(rule), lead):
                    await self._changed.wait()

    # The lease

    async def renew(self, rule: SiteRule, *, is_wanted: bool = False) -> None:
        """Request the leadership from the witness, or renew it."""
        before, requested_ns = self.for_rule(rule), self._clock.monotonic_ns()
        generation = self._generations.get(rule.match, 0)
        since_s = asyncio.get_running_loop().time() - REQUEST_TIMEOUT_S
        is_undisputed = before.site == self._rules.own and all(
            peer.agreed_s is not None and peer.agreed_s > since_s for peer in self.peers(rule).values()
        )
        try:
            request = Renew(rule.match, before.epoch, is_wanted, is_undisputed=is_undisputed)
            grant: Grant = await self._lines.request(rule.witness, request, within_s=REQUEST_TIMEOUT_S)
        except (SiteUnreachableError, SiteRejectedError):
            return
        if self._generations.get(rule.match, 0) != generation:
            return
        granted = grant.leader
        if granted.site != self._rules.own:
            if granted.is_newer(before):  # the new leader knows which changes it had when it took over
                self._end_lease(rule)
                await self.announce(rule, granted.site)
            return
        await self.adopt(rule, granted, is_taken=grant.is_taken)
        if is_same(self.for_rule(rule), granted):
            self._until_ns[rule.match] = requested_ns + int(LEASE_S * (1 - DRIFT) * 1e9)

    async def transfer(self, rule: SiteRule, site: str) -> RuleLeader:
        """Transfer the leadership to a site that has caught up.

        Call `pause_writes` first. Raises `GatewayError`.
        """
        lead = RuleLeader(self.for_rule(rule).epoch + 1, site)
        if rule.take_over == "automatic":
            self._end_lease(rule)  # without a response, the leader is unknown
            request = Renew(rule.match, lead.epoch, to=site)
            grant: Grant = await self._lines.request(rule.witness, request, within_s=REQUEST_TIMEOUT_S)
            if grant.site != site:
                raise GatewayError(f"{rule.witness} reports that {grant.site or 'nobody'} leads {rule.match}")
            lead = grant.leader
        await self.adopt(rule, lead)
        return lead

    def hand_over_rejection_reason(self, rule: SiteRule) -> str:
        """Return the reason for rejecting writes and further hand-overs during a hand-over, otherwise an
        empty string.
        """
        return f"{self._successors[rule.match]} {_HANDED_OVER}" if rule.match in self._successors else ""

    async def pause_writes(self, rule: SiteRule, successor: str) -> None:
        """Reject all writes to a rule's keys until `resume_writes` is called. Raises like
        `AgentStore.change`.
        """
        self._successors[rule.match] = successor
        await self.store_guard(rule)

    async def resume_writes(self, rule: SiteRule) -> None:
        """Accept writes again after `pause_writes`."""
        self._successors.pop(rule.match, None)
        await retry_until_response(self._store.copy, lambda: self.store_guard(rule))

    def _end_lease(self, rule: SiteRule) -> None:
        self._until_ns.pop(rule.match, None)
        self._generations[rule.match] = self._generations.get(rule.match, 0) + 1
