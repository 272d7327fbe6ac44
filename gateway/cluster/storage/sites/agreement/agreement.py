"""The site agent's component for agreement: all-or-none writes, waiting writes and leadership.

It also warns before another site's lag exceeds the recovery point objective (`rpo`) of a rule.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from gateway.cluster.keyvalue.evicted_copies import EVICTED, PREFIXES, PREFIXES_END
from gateway.cluster.keyvalue.guards import guard_of_prefix
from gateway.cluster.keyvalue.write_requests import COMMANDS, WriteRequest
from gateway.cluster.rule_guards import RuleGuards, prefix_of
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.classification import ClassifierPorts, WriteClassifier
from gateway.cluster.storage.sites.agreement.coordinator import Coordinator
from gateway.cluster.storage.sites.agreement.ended_leases import EndedLeases
from gateway.cluster.storage.sites.agreement.forwarding import PassOn, Recover, WriteForwarder
from gateway.cluster.storage.sites.agreement.leader_arbiter import LeaderArbiter
from gateway.cluster.storage.sites.agreement.leadership_manager import LeadershipManager
from gateway.cluster.storage.sites.agreement.leadership_peers import may_wait
from gateway.cluster.storage.sites.agreement.leadership_records import (
    Announce,
    AskProgress,
    HandOver,
    Renew,
)
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.agreement.leads_endpoint import LeadsEndpoint
from gateway.cluster.storage.sites.agreement.messages import AskStates, DecideWrite, Prepare
from gateway.cluster.storage.sites.agreement.participant import Participant
from gateway.cluster.storage.sites.agreement.promises_endpoint import PromisesEndpoint
from gateway.cluster.storage.sites.agreement.records import Changes, changed_keys, operation_keys
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.set_aside_writes import SetAsideWrites
from gateway.cluster.storage.sites.agreement.waiting import WaitingWrites
from gateway.cluster.storage.sites.agreement.witness import Witness
from gateway.cluster.storage.sites.agreement.write_requests import WriteRequestProcessor
from gateway.cluster.storage.sites.changes.rules import LEAD
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import AgentResponse, Handler, SiteLines, SiteRequest
from gateway.cluster.storage.sites.store_steps import retry_until_response
from gateway.cluster.wire.commands import Delete, Put
from gateway.config.values import duration_text
from gateway.core.clock import NS_PER_S, Clock

# after the agent starts, writes wait this long for other sites instead of being rejected
STARTUP_WAIT_S: Final = 8.0
COMPARISON_WAIT_S: Final = 8.0  # how long a write waits while the leader compares its keys with other sites
POLL_INTERVAL_S: Final = 0.1

WARN_AT: Final = 0.5  # fraction of the `rpo` at which the warning starts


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
        classifier_ports: ClassifierPorts | None = None,
    ) -> None:
        """Create the part.

        `run` is an ID that no earlier agent of this site has used. `advised` returns the advised send mode,
        like `Advisor.send_mode`.
        """
        self._store: Final = store
        self._lines: Final = lines
        self._started_s: Final = asyncio.get_running_loop().time()
        self._rules: Final = AgreementRules(rules, lines.local_site, advised)
        run = run or secrets.token_hex(4)
        self._stream: Final = stream
        self.leads: Final = Leads(lines, store, self._rules, stream, clock=clock)
        self._keeper: Final = LeadershipManager(lines, self.leads, stream)
        stream.register(
            LEAD, LeaderArbiter(store.copy, self.leads, stream, own=lines.local_site, clock=clock)
        )
        self._witness: Final = Witness(store, clock=clock)
        self._waiting: Final = WaitingWrites(
            lines, store, self._rules, stream, not_leading_reason=self._not_leading_reason
        )
        self._classifier: Final = WriteClassifier(self._rules, classifier_ports or ClassifierPorts())
        self._coordinator: Final = Coordinator(
            lines,
            store,
            self._rules,
            self._waiting,
            stream,
            clock=clock,
            run=run,
            classifier=self._classifier,
        )
        self._participant: Final = Participant(
            lines,
            store,
            self._rules,
            stream,
            clock=clock,
            own_state=self._coordinator.decisions.state_of,
            is_committed=self._coordinator.decisions.is_committed,
        )
        self._promises_endpoint: Final = PromisesEndpoint(self._participant)
        self._forwarder: Final = WriteForwarder(
            lines, store, self._rules, self.leads, stream, clock=clock, run=run
        )
        self._set_aside: Final = SetAsideWrites(store, self._forwarder, own=lines.local_site)
        self._leads_endpoint: Final = LeadsEndpoint(lines, self.leads, self._keeper, self._set_aside)
        self._write_requests: Final = WriteRequestProcessor(store, self._write)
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
            Announce: self.leads.handle_announce,
            AskProgress: self._keeper.report,
            HandOver: self._keeper.hand_over,
            Recover: self._forwarder.handle_recover,
            PassOn: self._forwarder.handle_forwarded,
        }

    @property
    def operator_handlers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentResponse]]]:
        """The handlers for operator requests, by path."""
        return {
            "promises": self._promises_endpoint.handle_request,
            "leads": self._leads_endpoint.handle_request,
            "set-aside": self._set_aside.handle_request,
        }

    def warnings(self) -> Collection[str]:
        """Return warnings about undecided writes, lagging copies, leadership and set-aside writes."""
        lags = [(lag.match, lag.site, lag.oldest_s) for lag in self._stream.backlogs()]
        return [
            *self._participant.warnings(),
            *self._waiting.warnings(),
            *self._classifier.warnings(),
            *self._keeper.warnings(),
            *self._set_aside.warnings(),
            *rpo_warnings(self._rules.all, lags),
        ]

    async def run(self) -> None:
        """Install the guards, then run all agreement tasks until cancelled."""
        await retry_until_response(self._store.copy, self._update_guards)
        await retry_until_response(self._store.copy, self.leads.migrate)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._coordinator.decisions.run())
            tasks.create_task(self._participant.run())
            tasks.create_task(self._write_requests.run())
            tasks.create_task(self._keeper.run())
            tasks.create_task(self._leases.run())

    def leader_of(self, match: str) -> str:
        """Return the site that leads the keys of a rule."""
        return self.leads.for_rule(self.leads.rule(match)).site

    async def transfer_leadership(self, match: str, site: str) -> None:
        """Transfer the leadership of a rule to another site, once that site has caught up.

        Raises `GatewayError`.
        """
        await self._keeper.transfer(self.leads.rule(match), site)

    async def _write(self, name: bytes, request: WriteRequest) -> None:
        now_s, keys = asyncio.get_running_loop().time, operation_keys(request.operation)
        # seconds
        while now_s() < self._started_s + STARTUP_WAIT_S and not all(map(self._is_ready, keys)):  # noqa: ASYNC110
            await asyncio.sleep(POLL_INTERVAL_S)
        until_s = now_s() + COMPARISON_WAIT_S
        while now_s() < until_s and self._comparing_reason(keys):  # noqa: ASYNC110 - also depends on timeouts
            await asyncio.sleep(POLL_INTERVAL_S)
        writer = self._forwarder if self._forwarder.concerns(name, request) else self._coordinator
        await writer.write(name, request)

    def _is_ready(self, key: bytes) -> bool:
        """Return whether a newly started agent has reached the sites that a write to this key depends on."""
        rule, own_site = self._rules.for_key(key), self._rules.own
        if rule is None or own_site not in rule.at:
            return True
        if rule.lead and self.leads.for_rule(rule).site == own_site:
            if not self.leads.is_local_leader(rule):
                return False
            if not may_wait(rule):
                return True
        return all(self._lines.is_reachable(site) for site in rule.at if site != own_site)

    def _comparing_reason(self, keys: Iterable[bytes]) -> str:
        """Return why this site leads some of these keys but does not write them yet; usually empty."""
        for key in keys if self.leads.rules else ():
            rule = self._rules.for_key(key)
            if rule is not None and rule.lead and (sites := self.leads.awaited_sites(rule)):
                return f"this site is comparing {rule.match} with {' and '.join(sites)}: try again"
        return ""

    def _not_leading_reason(self, changes: Changes, since: int) -> str:
        """Return why this site does not lead some of these keys, or has not led them continuously since a
        revision.

        Return an empty string if it does.
        """
        if any(change.key == COMMANDS for change in changes):
            return self.leads.command_rejection_reason()
        rules = {
            rule.match: rule
            for key in changed_keys(changes)
            if (rule := self._rules.for_key(key)) is not None
        }
        reason = next(filter(None, [self.leads.rejection_reason(rule, since) for rule in rules.values()]), "")
        return reason or ("" if since else self._comparing_reason(changed_keys(changes)))

    async def _update_guards(self) -> None:
        """Update the prefix guards, which route writes that need other sites' agreement through the agent."""
        copy = self._store.copy
        guards = copy.range(PREFIXES, PREFIXES_END)
        current = {key: item.value for key, item in guards if not item.value.startswith(EVICTED)}
        desired = RuleGuards(self._rules.all, self._rules.own).required(copy.get)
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


def rpo_warnings(rules: Sequence[SiteRule], lags: Iterable[tuple[str, str, float]]) -> Iterator[str]:
    """Yield a warning for each lag that approaches its `rpo`.

    `lags` holds (rule match, site, lag in seconds).
    """
    allowed = {rule.match: rule.rpo_ns for rule in rules if rule.rpo_ns}
    for match, site, lag_s in lags:
        rpo_ns = allowed.get(match)
        if rpo_ns and lag_s * NS_PER_S > WARN_AT * rpo_ns:
            since, most = duration_text(int(lag_s) * NS_PER_S), duration_text(rpo_ns)
            yield f"{match}: {site} is {since} behind, and the rpo is {most}"
