"""The site agent's component for agreement between sites: all-or-none writes, waiting writes
and leadership.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from gateway.cluster.asked_writes import COMMANDS, AskedWrite
from gateway.cluster.given_up import GIVEN_UP, PREFIXES, PREFIXES_END
from gateway.cluster.guards import guard_of_prefix
from gateway.cluster.rule_guards import RuleGuards, prefix_of
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.asked import AskedWrites
from gateway.cluster.storage.sites.agreement.coordinator import Coordinator
from gateway.cluster.storage.sites.agreement.ended_leases import EndedLeases
from gateway.cluster.storage.sites.agreement.lead_answers import LeadAnswers
from gateway.cluster.storage.sites.agreement.lead_arbiter import LeadArbiter
from gateway.cluster.storage.sites.agreement.lead_keeper import LeadKeeper
from gateway.cluster.storage.sites.agreement.lead_peers import may_wait
from gateway.cluster.storage.sites.agreement.lead_records import (
    Announce,
    AskProgress,
    CompareLed,
    HandOver,
    Pull,
    Renew,
)
from gateway.cluster.storage.sites.agreement.lead_set_aside import SetAsideWrites
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.agreement.messages import AskStates, DecideWrite, Prepare
from gateway.cluster.storage.sites.agreement.participant import Participant
from gateway.cluster.storage.sites.agreement.passing_on import PassingOn, PassOn, Recover
from gateway.cluster.storage.sites.agreement.people import PromisesAnswer
from gateway.cluster.storage.sites.agreement.records import Changes, keys_in, keys_of
from gateway.cluster.storage.sites.agreement.recovery_point import late
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.store_steps import persist
from gateway.cluster.storage.sites.agreement.waiting import WaitingWrites
from gateway.cluster.storage.sites.agreement.witness import Witness
from gateway.cluster.storage.sites.changes.rules import LEAD
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.ports import AgentAnswer, Handler, SiteLines, SiteRequest
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import Clock

# after the agent starts, writes wait this long for other sites instead of being rejected
BEGIN_S: Final = 8.0
COMPARING_S: Final = 8.0  # how long a write waits while the leader compares its keys with other sites
LOOK_S: Final = 0.1


class Agreement:
    """The agent `Part` that assembles and runs everything in this package."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        rules: Sequence[SiteRule],
        *,
        clock: Clock,
        stream: ChangeStream,
        advised: Callable[[str], str] = lambda _match: "",
        run: str = "",
    ) -> None:
        """Create the part.

        `run` is an ID that no earlier agent of this site has used. `advised` returns the advised send mode,
        like `Advisor.send_of`.
        """
        self._store: Final = store
        self._lines: Final = lines
        self._begun_s: Final = asyncio.get_running_loop().time()
        self._rules: Final = AgreementRules(rules, lines.own, advised)
        run = run or secrets.token_hex(4)
        self._stream: Final = stream
        self.leads: Final = Leads(lines, store, self._rules, stream, clock=clock)
        self._keeper: Final = LeadKeeper(lines, self.leads, stream)
        stream.register(LEAD, LeadArbiter(store.copy, self.leads, stream, own=lines.own, clock=clock))
        self._witness: Final = Witness(store, clock=clock)
        self._waiting: Final = WaitingWrites(lines, store, self._rules, stream, unled=self._unled)
        self._coordinator: Final = Coordinator(
            lines, store, self._rules, self._waiting, stream, clock=clock, run=run
        )
        self._participant: Final = Participant(
            lines,
            store,
            self._rules,
            stream,
            clock=clock,
            own_state=self._coordinator.state_of,
            is_committed=self._coordinator.is_committed,
        )
        self._people: Final = PromisesAnswer(self._participant)
        self._passing: Final = PassingOn(
            lines, store, self._rules, self.leads, self._keeper, stream, clock=clock, run=run
        )
        self._set_aside: Final = SetAsideWrites(store, self._passing, own=lines.own)
        self._lead_answers: Final = LeadAnswers(lines, self.leads, self._keeper, self._set_aside)
        self._asked: Final = AskedWrites(store, self._write)
        self._leases: Final = EndedLeases(store, self._rules, self.leads, stream)

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """The handlers for requests from other sites."""
        participant = self._participant
        return {
            Prepare: participant.prepare,
            DecideWrite: participant.decide,
            AskStates: participant.states,
            Renew: self._witness.renew,
            Announce: self.leads.hear,
            AskProgress: self._keeper.report,
            Pull: self._keeper.refuse_pull,
            CompareLed: self._keeper.refuse_pull,
            HandOver: self._keeper.hand_over,
            Recover: self._passing.hear_recovery,
            PassOn: self._passing.hear,
        }

    @property
    def answers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentAnswer]]]:
        """The handlers for operator requests, by path."""
        return {
            "promises": self._people.answer,
            "leads": self._lead_answers.answer,
            "set-aside": self._set_aside.answer,
        }

    def troubles(self) -> Collection[str]:
        """Return warnings about undecided writes, lagging copies, leadership and set-aside writes."""
        lags = [(lag.match, lag.site, lag.oldest_s) for lag in self._stream.backlogs()]
        return [
            *self._participant.troubles(),
            *self._waiting.troubles(),
            *self._keeper.troubles(),
            *self._set_aside.troubles(),
            *late(self._rules.all, lags),
        ]

    async def run(self) -> None:
        """Install the guards, then run all agreement tasks until cancelled."""
        await persist(self._store.copy, self._guard)
        await persist(self._store.copy, self.leads.migrate)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._coordinator.run())
            tasks.create_task(self._participant.run())
            tasks.create_task(self._asked.run())
            tasks.create_task(self._keeper.run())
            tasks.create_task(self._leases.run())

    def lead_of(self, match: str) -> str:
        """Return the site that leads the keys of a rule."""
        return self.leads.of(self.leads.rule(match)).site

    async def give_lead(self, match: str, site: str) -> None:
        """Transfer the leadership of a rule to another site, once that site has caught up.

        Raises `GatewayError`.
        """
        await self._keeper.give(self.leads.rule(match), site)

    async def _write(self, name: bytes, request: AskedWrite) -> None:
        now_s, keys = asyncio.get_running_loop().time, keys_in(request.operation)
        # seconds
        while now_s() < self._begun_s + BEGIN_S and not all(map(self._is_ready, keys)):  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)
        until_s = now_s() + COMPARING_S
        while now_s() < until_s and self._comparing(keys):  # noqa: ASYNC110 - also depends on timeouts
            await asyncio.sleep(LOOK_S)
        writer = self._passing if self._passing.concerns(name, request) else self._coordinator
        await writer.write(name, request)

    def _is_ready(self, key: bytes) -> bool:
        """Return whether a newly started agent has reached the sites that a write to this key depends on."""
        rule, own_site = self._rules.of(key), self._rules.own
        if rule is None or own_site not in rule.at:
            return True
        if rule.lead and self.leads.of(rule).site == own_site:
            if not self.leads.is_own(rule):
                return False
            if not may_wait(rule):
                return True
        return all(self._lines.is_reached(site) for site in rule.at if site != own_site)

    def _comparing(self, keys: Iterable[bytes]) -> str:
        """Return why this site leads some of these keys but does not write them yet; usually empty."""
        for key in keys if self.leads.rules else ():
            rule = self._rules.of(key)
            if rule is not None and rule.lead and (sites := self.leads.awaited(rule)):
                return f"this site is comparing {rule.match} with {' and '.join(sites)}: try again"
        return ""

    def _unled(self, changes: Changes, since: int) -> str:
        """Return why this site does not lead some of these keys, or has not led them continuously since a
        revision.

        Return an empty string if it does.
        """
        if any(change.key == COMMANDS for change in changes):
            return self.leads.command_refusal()
        rules = {rule.match: rule for key in keys_of(changes) if (rule := self._rules.of(key)) is not None}
        reason = next(filter(None, [self.leads.refusal(rule, since) for rule in rules.values()]), "")
        return reason or ("" if since else self._comparing(keys_of(changes)))

    async def _guard(self) -> None:
        """Update the prefix guards, which route writes that need other sites' agreement through the agent."""
        copy = self._store.copy
        guards = copy.range(PREFIXES, PREFIXES_END)
        current = {key: item.value for key, item in guards if not item.value.startswith(GIVEN_UP)}
        desired = RuleGuards(self._rules.all, self._rules.own).wanted(copy.get)
        desired |= {
            guard_of_prefix(prefix_of(rule)): text
            for rule in self.leads.rules
            if (text := self.leads.guard(rule))
        }
        changes: list[Put | Delete] = [Delete(key) for key in current if key not in desired]
        changes += [Put(key, text) for key, text in desired.items() if current.get(key) != text]
        if (self.leads.commanding is None) != (copy.get(COMMANDS) is None):
            changes.append(Delete(COMMANDS) if self.leads.commanding is None else Put(COMMANDS, b""))
        if changes:
            await self._store.change(sorted(changes, key=lambda change: change.key))
