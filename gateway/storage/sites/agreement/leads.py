"""Who leads the keys of each rule with a leader, as this site knows it."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.cluster.asked_writes import AGENT_WRITES
from gateway.cluster.guards import guard_of_prefix
from gateway.cluster.rule_guards import LEADS, Lead, guard_text, lead_of, prefix_of
from gateway.cluster.wire.commands import Delete, Put
from gateway.config.sites import SiteRule
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.storage.sites.agent_store import AgentStore
from gateway.storage.sites.agreement.lead_records import (
    DEPOSED,
    FOLLOWED,
    Announce,
    Renew,
    encode,
)
from gateway.storage.sites.agreement.rules import AgreementRules
from gateway.storage.sites.agreement.store_steps import persist, unchanged
from gateway.storage.sites.agreement.witness import DRIFT, LEASE_S
from gateway.storage.sites.ports import SiteLines, SiteRefused, SiteSilent

_log = logging.getLogger("gateway.sites")

ASK_S: Final = 5.0
COMMAND_S: Final = 4.0  # from the answer that this site leads until a command has left
_HANDED_OVER: Final = b" is about to lead these keys: try again"


class Leads:
    """What is `adopt`ed counts at once: only the agent writes keys that another site leads."""

    def __init__(self, lines: SiteLines, store: AgentStore, rules: AgreementRules, *, clock: Clock) -> None:
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._clock: Final = clock
        self._until_ns: Final[dict[str, int]] = {}  # by match: so long the witness lends it for certain
        self._turns: Final[dict[str, int]] = {}  # by match: so that no late answer counts

    @property
    def rules(self) -> Sequence[SiteRule]:
        """Those with a leader that concern this site."""
        return [rule for rule in self._rules.all if rule.lead and self._rules.own in rule.at]

    def rule(self, match: str) -> SiteRule:
        """Raises `GatewayError` where there is none."""
        for rule in self.rules:
            if rule.match == match:
                return rule
        known = ", ".join(rule.match for rule in self.rules) or "rules with `lead`, of which there are none"
        raise GatewayError(f"found {match}, expected one of {known}")

    def of(self, rule: SiteRule) -> Lead:
        """Who leads it."""
        return lead_of(rule, self._store.copy.get)

    def is_own(self, rule: SiteRule) -> bool:
        """Whether this site writes these keys now."""
        if self.of(rule).site != self._rules.own:
            return False
        if rule.take_over != "automatic":
            return True
        return self._clock.monotonic_ns() < self._until_ns.get(rule.match, 0)

    def refusal(self, rule: SiteRule, since: int = 0) -> str:
        """Why this site does not write these keys, or has not since a revision; empty where it does."""
        if not rule.lead:
            return ""
        if self.is_own(rule):
            guard = self._store.copy.get(guard_of_prefix(prefix_of(rule)))
            if not since and guard is not None and guard.value.endswith(_HANDED_OVER):
                return guard.value.decode().removeprefix(f"{AGENT_WRITES}, and ")
            item = self._store.copy.get(LEADS + rule.match.encode())
            is_same = not since or item is None or item.changed < since
            return "" if is_same else "another site led meanwhile"
        lead = self.of(rule)
        if lead.site != self._rules.own:
            return f"{lead.site} leads these keys"
        return f"{rule.witness} has not confirmed that this site still leads these keys"

    @property
    def commanding(self) -> SiteRule | None:
        """The rule whose leader commands devices, if that matters: the first one that says so."""
        return next((rule for rule in self.rules if rule.commands), None)

    def command_refusal(self) -> str:
        """Why this site does not command devices now; empty where it does, for `COMMAND_S` at least."""
        rule = self.commanding
        if rule is None:
            return ""
        if self.of(rule).site == self._rules.own and rule.take_over == "automatic":
            left_ns = self._until_ns.get(rule.match, 0) - self._clock.monotonic_ns()
            return (
                "" if left_ns > COMMAND_S * 1e9 else f"{rule.witness} has not confirmed that this site leads"
            )
        return self.refusal(rule)

    def guard(self, rule: SiteRule, lead: Lead | None = None) -> bytes:
        """What the guard of these keys says; empty for none."""
        return guard_text(rule, self._rules.own, (lead or self.of(rule)).site)

    # Changes

    async def adopt(self, rule: SiteRule, lead: Lead) -> None:
        """Where it is newer than what is known here. Raises as `AgentStore.change`."""
        copy, match = self._store.copy, rule.match.encode()
        while lead.is_newer(before := self.of(rule)):
            self._end_lease(rule)
            own, text = self._rules.own, self.guard(rule, lead)
            guard = guard_of_prefix(prefix_of(rule))
            then: list[Put | Delete] = [
                Put(LEADS + match, encode(lead)),
                Put(guard, text) if text else Delete(guard),
                Delete(FOLLOWED + match),
            ]
            if lead.site == own:
                then.append(Delete(DEPOSED + match))
            elif before.site == own:
                then.append(Put(DEPOSED + match, encode(lead)))
            if await self._store.change(then, checks=[unchanged(copy, LEADS + match)]) is not None:
                facts = {"keys": rule.match, "site": lead.site, "epoch": lead.epoch}
                _log.warning("another site leads", extra=facts)
                return

    async def hear(self, _sender: str, request: Announce) -> Lead:
        """What another site knows."""
        rule = self.rule(request.match)
        await self.adopt(rule, request.lead)
        return self.of(rule)

    async def announce(self, rule: SiteRule, site: str) -> None:
        """Tell another site, and hear what it knows."""
        try:
            request = Announce(rule.match, self.of(rule))
            found: Lead = await self._lines.ask(site, request, within_s=ASK_S)
        except (SiteSilent, SiteRefused):
            return
        await self.adopt(rule, found)

    # The lease

    async def renew(self, rule: SiteRule, *, is_wanted: bool = False, after: int = 0) -> None:
        """Ask the witness for the lead, or to keep it. `after`: see `Lead`."""
        before, asked_ns = self.of(rule), self._clock.monotonic_ns()
        turn = self._turns.get(rule.match, 0)
        try:
            request = Renew(rule.match, before.epoch, is_wanted)
            found: Lead = await self._lines.ask(rule.witness, request, within_s=ASK_S)
        except (SiteSilent, SiteRefused):
            return
        if self._turns.get(rule.match, 0) != turn:
            return
        if found.site != self._rules.own:
            if found.is_newer(before):  # that site knows what it had when it began
                self._end_lease(rule)
                await self.announce(rule, found.site)
            return
        await self.adopt(rule, msgspec.structs.replace(found, after=after))
        if self.of(rule).site == self._rules.own:
            self._until_ns[rule.match] = asked_ns + int(LEASE_S * (1 - DRIFT) * 1e9)

    async def give(self, rule: SiteRule, site: str, after: int) -> Lead:
        """The lead to another site, which has everything up to a revision. This one has stopped before."""
        lead = Lead(self.of(rule).epoch + 1, site, after)
        if rule.take_over == "automatic":
            self._end_lease(rule)  # nobody knows who leads if there is no answer
            request = Renew(rule.match, lead.epoch, to=site)
            found: Lead = await self._lines.ask(rule.witness, request, within_s=ASK_S)
            if found.site != site:
                raise GatewayError(f"{rule.witness} says that {found.site} leads {rule.match}")
            lead = msgspec.structs.replace(found, after=after)
        await self.adopt(rule, lead)
        return lead

    async def stop(self, rule: SiteRule, heir: str) -> int:
        """Have nobody write these keys; the revision up to which that matters."""
        guard = guard_of_prefix(prefix_of(rule))
        text = f"{AGENT_WRITES}, and {heir}".encode() + _HANDED_OVER
        while (outcome := await self._store.change([Put(guard, text)])) is None:
            pass
        return outcome.revision

    async def go_on(self, rule: SiteRule) -> None:
        """After `stop`, as it is then."""
        guard = guard_of_prefix(prefix_of(rule))

        async def replace() -> bool:
            text = self.guard(rule)
            return await self._store.change([Put(guard, text) if text else Delete(guard)]) is not None

        while not await persist(self._store.copy, replace):
            pass

    def _end_lease(self, rule: SiteRule) -> None:
        self._until_ns.pop(rule.match, None)
        self._turns[rule.match] = self._turns.get(rule.match, 0) + 1
