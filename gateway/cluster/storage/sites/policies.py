"""The site agent's component that takes measurements, evaluates the policies and directs the
change stream.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from datetime import datetime
from typing import Any, ClassVar, Final

import msgspec

from gateway.cluster.replication.auto_tune import Transfer
from gateway.cluster.replication.cost import LinkOffer, deadline_s
from gateway.cluster.replication.decision import (
    Decision,
    RuleFacts,
    SavedPolicyState,
    SitePolicies,
    Situation,
)
from gateway.cluster.replication.predictive import SHIFTS, Prefetch, ReadForecaster, ReadHistory
from gateway.cluster.replication.rivals import Costs
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.settings.sites import SiteRule, SitesSection
from gateway.cluster.storage.sites.advisor import Advisor, Analyst
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.link_budgets import LinkBudgets
from gateway.cluster.storage.sites.nearest_leader import LeadershipPort, NearestLeader
from gateway.cluster.storage.sites.ports import (
    SITES,
    AgentResponse,
    Backlog,
    Handler,
    LinkMetrics,
    Sending,
    SiteLines,
    SiteRequest,
    Urgency,
)
from gateway.cluster.storage.sites.send_choice import explain_class
from gateway.cluster.storage.sites.sizes import stored_size
from gateway.cluster.storage.sites.unused_copies import UnusedCopies
from gateway.cluster.storage.sites.use import UseSums
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.features.forecasts.forecast import autoregressive

_log = logging.getLogger("gateway.sites")

STATE_KEY: Final = SITES + b"policies"
POLL_INTERVAL_S: Final = 10.0  # interval between samples of the local read and write counts
HOUR_S: Final = 3600
FIRST_SHIFT_HOUR: Final = 6  # hour of the first shift in local time; shifts last eight hours
PREFETCH_AHEAD_S: Final = 3600  # a shift's keys are brought up to date this long before it starts
URGENCIES: Final = {"urgent": Urgency.URGENT, "normal": Urgency.NORMAL, "bulk": Urgency.BULK}
MEASURED: Final = frozenset({"adaptive", "predictive", "latency", "analyst"})
_encode: Final = msgspec.msgpack.Encoder().encode


class UsageAck(msgspec.Struct, frozen=True, array_like=True):
    """The acknowledgement of `UseHere`."""


class UseHere(SiteRequest, frozen=True, array_like=True):
    """A usage report: the reads and writes at the sending site since its last report, by rule."""

    answer: ClassVar = UsageAck
    bytes: dict[str, int]  # bytes read
    writes: dict[str, int]
    delays: dict[str, float]  # round-trip times in seconds from the sender, by site


class PolicyState(msgspec.Struct, kw_only=True):
    """Policy state that is persisted so that the next site agent can resume."""

    rules: dict[str, dict[str, SavedPolicyState]] = {}  # by rule and site
    habits: dict[str, dict[str, ReadHistory]] = {}  # by site and rule
    costs: dict[str, Costs] = {}  # costs of prefetching, by site
    spent: dict[str, dict[int, float]] = {}  # money spent, by line and day
    unused: dict[str, int] = {}  # hours without use, by rule


class Policies:
    """The agent `Part` that applies the policies. It is also the change stream's `SendPolicy`."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        section: SitesSection,
        *,
        clock: Clock,
        analyst: Analyst | None = None,
    ) -> None:
        self._store: Final = store
        self._lines: Final = lines
        self._section: Final = section
        self._clock: Final = clock
        self._facts: Final = {rule.match: rule_properties(rule) for rule in reversed(section.rules)}
        self._finder: Final = RuleFinder([rule.match for rule in section.rules])
        self._policies: Final[dict[tuple[str, str], SitePolicies]] = {}
        self._prefetchers: Final[dict[str, Prefetch]] = {}
        self._habits: Final[dict[str, dict[str, ReadHistory]]] = {}
        self._budgets: Final = LinkBudgets(section, clock=clock)
        # returns the stream's backlogs: the changes that other sites lack
        self.backlogs: Callable[[], Iterable[Backlog]] = lambda: ()
        self._read: Final[dict[tuple[str, str], float]] = {}  # bytes read in this hour, by site and rule
        self._read_at_s: Final[dict[tuple[str, str], float]] = {}
        self._written: Final[dict[tuple[str, str], float]] = {}
        self._previous_backlogs: dict[tuple[str, str], int] = {}  # backlog sizes in bytes one hour ago
        self._unsent_usage: Final[dict[str, UseHere]] = {}
        self._nearest: NearestLeader | None = None
        self.advisor: Final = Advisor(section.rules, lines.local_site, analyst)
        self._unused: Final = UnusedCopies(store, section.rules, lines.local_site)
        self._implausible: Final[dict[str, str]] = {}  # warnings about implausible measurements
        self._hour = self._shift = -1
        self._has_spent = False  # since the state was last persisted
        # bytes that were delivered, by site and rule
        self.delivered_bytes: Final = Counter[tuple[str, str]]()

    def set_lead_port(self, leads: LeadershipPort) -> None:
        """Let the policy `latency` transfer leadership through `leads`."""
        self._nearest = NearestLeader(self._lines, self._section.rules, leads) or None

    # The `SendPolicy` interface

    def sending(self, backlog: Backlog) -> Sending | None:
        """Return how to send a backlog now, or None if its keys do not go to that site."""
        # The stream applies the budget to each change, so that an expensive one delays no others.
        decision = self._decide(backlog, with_budget=False)
        policies = self._policies_for(backlog.site, backlog.match)
        if not decision.goes:
            return None
        rule, settings = policies.rule, policies.tuner.settings
        urgency = URGENCIES[rule.priority]
        return Sending(
            is_due=decision.is_due or backlog.oldest_s >= deadline_s(rule.rpo_s),
            affordable_bytes=math.inf if policies.is_urgent else self._affordable_bytes(backlog),
            urgency=urgency,
            batch=settings.batch,
            gather_s=0.0 if urgency is Urgency.URGENT else settings.gather_s,
            compress_from=settings.compress_from,
            rpo_s=rule.rpo_s or math.inf,
        )

    def _affordable_bytes(self, backlog: Backlog) -> float:
        if "cost" not in self._facts[backlog.match].policies:
            return math.inf
        figures = self._lines.metrics(backlog.site)
        if figures is None:
            return 0.0  # the price of the next connection is unknown
        return self._budgets.affordable_bytes(backlog.site, figures.line)

    def sent(self, backlog: Backlog, *, size: int, transfer: Transfer | None) -> None:
        """Record delivered changes for tuning and cost accounting. See `SendPolicy.sent`."""
        policies = self._policies_for(backlog.site, backlog.match)
        key = backlog.site, backlog.match
        self._written[key] = self._written.get(key, 0.0) + size
        self.delivered_bytes[key] += size
        figures = self._lines.metrics(backlog.site)
        if figures is not None and transfer is not None and "auto_tune" in policies.rule.policies:
            policies.tuner.measure(transfer, round_trip_s=figures.round_trip_s, now_s=self._now_s())
        self._has_spent |= self._budgets.charge(self._lines.traffic())

    def is_paused(self, backlog: Backlog) -> bool:
        """Return whether a policy holds these changes back on purpose."""
        return self._lines.is_reachable(backlog.site) and not self._decide(backlog).is_due

    def _policies_for(self, site: str, match: str) -> SitePolicies:
        key = site, match
        if key not in self._policies:
            self._policies[key] = SitePolicies(self._facts[match], site)
        return self._policies[key]

    def _decide(self, backlog: Backlog, *, with_budget: bool = True) -> Decision:
        policies = self._policies_for(backlog.site, backlog.match)
        read_at_s = self._read_at_s.get((backlog.site, backlog.match))
        policies.read_ago_s = math.inf if read_at_s is None else self._now_s() - read_at_s
        policies.advised_send = self.advisor.send_mode(backlog.match)
        policies.is_read_advised = self.advisor.expects_reads(backlog.site, backlog.match)
        figures = self._lines.metrics(backlog.site)
        situation = Situation(
            size=backlog.size,
            oldest_s=backlog.oldest_s,
            lines=self._offers(backlog.site, figures),
            budget=self._budgets.remaining(backlog.site, figures.line) if figures and with_budget else None,
        )
        return policies.decide(situation)

    def _offers(self, site: str, figures: LinkMetrics | None) -> list[LinkOffer]:
        """Return the lines to a site as offers. The one in use is the cheapest that works."""
        other = self._section.others.get(site)
        speed = 0.0 if figures is None else figures.bytes_per_s
        if not self._is_plausible(f"bandwidth to {site}", speed, most=1e12):
            speed = 0.0
        return [
            LinkOffer(
                name=name,
                price=line.price,
                bytes_per_s=speed,
                is_up=figures is not None and figures.line == name,
            )
            for name, line in (other.lines if other else {}).items()
        ]

    def _is_plausible(self, description: str, value: float, *, most: float) -> bool:
        """Return whether a measurement is plausible. An implausible one is logged once."""
        if math.isfinite(value) and 0 <= value <= most:
            return True
        if description not in self._implausible:
            self._implausible[description] = (
                f"found {value:g} as {description}, expected 0 to {most:g}: the value is ignored"
            )
            _log.warning("implausible measurement ignored", extra={"reason": self._implausible[description]})
        return False

    # The `Part` interface

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """The handlers for requests from other sites."""
        return {UseHere: self._handle_usage}

    @property
    def operator_handlers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentResponse]]]:
        """The handlers for operator requests, by path."""
        return {"explain": self._explain}

    def warnings(self) -> Collection[str]:
        """Return warnings about implausible measurements, ignored advice and exhausted budgets."""
        warnings = [*self._implausible.values(), *self.advisor.warnings(), *self._budgets.warnings()]
        return [*warnings, *filter(None, map(self._over_budget, self.backlogs()))]

    def _over_budget(self, backlog: Backlog) -> str:
        """Return a warning if changes wait because they cost more than the rest of the budget."""
        figures = self._lines.metrics(backlog.site)
        if (
            figures is None
            or not 0 < self._affordable_bytes(backlog) < backlog.size
            or not self.is_paused(backlog)
        ):
            return ""
        return (
            f"changes to {backlog.match} are held back: they cost more than the remaining budget of the "
            f"line {figures.line} to {backlog.site}; see `gateway cluster explain`"
        )

    async def run(self) -> None:
        """Load the persisted state, then take measurements until cancelled."""
        await self._store.copy.wait_for_revision(0)
        self._load_state()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.advisor.run())
            tasks.create_task(self._measure())

    async def _measure(self) -> None:
        use = UseSums(self._store.copy)
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            read, written = (
                {match: count for match, count in counts.items() if self._is_measured(match)}
                for counts in use.pop_totals()
            )
            self._has_spent |= self._budgets.charge(self._lines.traffic())
            self._unused.record_use([*read, *written])
            self.advisor.record_lags(self.backlogs)
            if self._nearest is not None:
                self._nearest.record_writes(self._lines.local_site, written, {})
            for site in self._lines.others:
                await self._report_usage(site, read, written)
            if self._end_periods():
                self.advisor.end_hour()
                await self._unused.end_hour()
                if self._nearest is not None:
                    await self._nearest.end_hour()
                await self._save_state()
            elif self._has_spent:  # a restart must not reset the budget
                await self._save_state()

    def _is_measured(self, match: str) -> bool:
        return match in self._facts and bool(MEASURED & self._facts[match].policies)

    async def _report_usage(self, site: str, read: Mapping[str, int], written: Mapping[str, int]) -> None:
        """Send a site the local usage that it has not yet acknowledged."""
        before = self._unsent_usage.pop(site, UseHere({}, {}, {}))
        usage = UseHere(
            _sum(before.bytes, read),
            _sum(before.writes, written),
            {} if self._nearest is None else self._nearest.delays(),
        )
        if not (usage.bytes or usage.writes):
            return
        self._unsent_usage[site] = usage
        if self._lines.is_reachable(site):
            try:
                await self._lines.request(site, usage, within_s=POLL_INTERVAL_S)
            except GatewayError as error:
                _log.debug(
                    "cannot send the usage report, will retry", extra={"site": site, "reason": str(error)}
                )
            else:
                del self._unsent_usage[site]

    def record_read(self, site: str, match: str, size: int) -> None:
        """Record that programs at another site have read `size` bytes of a rule. This resumes their copy."""
        key = site, match
        self._read[key] = self._read.get(key, 0.0) + size
        self._read_at_s[key] = self._now_s()
        self.advisor.record_read(site, match)
        if site in self._prefetchers and "predictive" in self._facts[match].policies:
            self._prefetchers[site].read(match)

    async def _handle_usage(self, site: str, usage: Any) -> UsageAck:
        for match, count in usage.bytes.items():
            if match in self._facts and self._is_plausible(f"bytes read at {site}", count, most=1e15):
                self.record_read(site, match, count)
        delays = {
            other: delay_s
            for other, delay_s in usage.delays.items()
            if self._is_plausible(f"round trip from {site} to {other}", delay_s, most=HOUR_S)
        }
        if self._nearest is not None:
            self._nearest.record_writes(site, usage.writes, delays)
        return UsageAck()

    # Hours, shifts and days

    def _now_s(self) -> float:
        return self._clock.monotonic_ns() / 1e9

    def _wall_s(self) -> float:
        return self._clock.wall_ns() / 1e9

    def _end_periods(self) -> bool:
        """Close the hour, shift and day if they have ended. Return whether a new hour has started."""
        hour = int(self._wall_s() // HOUR_S)
        if hour == self._hour:
            return False
        is_first, self._hour = self._hour < 0, hour
        shift, upcoming = shift_of(self._wall_s()), shift_of(self._wall_s() + PREFETCH_AHEAD_S)
        sizes = self._sizes()
        waiting = {(lag.site, lag.match): lag.size for lag in self.backlogs()}
        for site in self._lines.others:
            if shift != self._shift:
                self._start_shift(site, shift)
            if upcoming != shift and site in self._prefetchers:
                for match in self._facts.keys() & self._prefetchers[site].upcoming(upcoming):
                    self._policies_for(site, match).is_read_predicted = True
            for match, facts in self._facts.items():
                if is_first or not MEASURED & facts.policies or site not in facts.sites:
                    continue
                key = site, match
                self._policies_for(site, match).end_hour(
                    read=self._read.pop(key, 0.0),
                    written=self._written.pop(key, 0.0)
                    + max(0, waiting.get(key, 0) - self._previous_backlogs.get(key, 0)),
                    size=sizes.get(match, 0.0),
                )
                if hour % 24 == 0:
                    self._policies_for(site, match).end_day()
        self._shift, self._previous_backlogs = shift, waiting
        return True

    def _start_shift(self, site: str, shift: int) -> None:
        names = [
            match
            for match, facts in self._facts.items()
            if "predictive" in facts.policies and site in facts.sites
        ]
        if not names:
            return
        ahead = self._prefetchers.get(site)
        if ahead is None:
            ahead = self._prefetchers[site] = self._new_prefetcher(site, None)
        elif self._shift >= 0:
            ahead.end_shift(self._shift)
            if shift % 3 == 0:
                ahead.rivals.end_day()
        chosen = ahead.start_shift(shift, names)
        for match in names:
            policies = self._policies_for(site, match)
            policies.read_probability = ahead.probabilities.get(match, 0.0)
            policies.is_read_predicted = match in chosen

    def _new_prefetcher(self, site: str, costs: Costs | None) -> Prefetch:
        habits = self._habits.setdefault(site, {})
        reads = ReadForecaster(habits, other=lambda past, steps: autoregressive(past, steps, differences=0))
        return Prefetch(reads, costs)

    def _sizes(self) -> dict[str, float]:
        """Return the total size of the keys of each rule whose policies use measurements."""
        sizes: dict[str, float] = {}
        for match, facts in self._facts.items():
            if MEASURED & facts.policies:
                first = match.removesuffix("*").encode()
                end = first + (b"\xff" * 8 if match.endswith("*") else b"\x00")
                copy = self._store.copy
                sizes[match] = float(
                    sum([len(key) + stored_size(copy, key, item) for key, item in copy.range(first, end)])
                )
        return sizes

    # State persisted for the next agent

    def _load_state(self) -> None:
        item = self._store.copy.get(STATE_KEY)
        if item is None:
            return
        try:
            state = msgspec.msgpack.decode(item.value, type=PolicyState)
        except DECODE_ERRORS as error:
            _log.warning(
                "cannot decode the saved policy state: starting from scratch", extra={"reason": str(error)}
            )
            return
        self._budgets.spent = state.spent
        self._unused.hours.update({match: state.unused.get(match, 0) for match in self._unused.hours})
        self._habits.update(state.habits)
        for match, sites in state.rules.items():
            for site, memory in sites.items() if match in self._facts else ():
                self._policies[site, match] = SitePolicies(self._facts[match], site, memory)
        for site, costs in state.costs.items():
            self._prefetchers[site] = self._new_prefetcher(site, costs)

    async def _save_state(self) -> None:
        state = PolicyState(spent=self._budgets.spent, habits=self._habits, unused=self._unused.hours)
        for (site, match), policies in self._policies.items():
            if policies.rule.policies:
                state.rules.setdefault(match, {})[site] = policies.saved_state()
        state.costs = {site: ahead.rivals.costs for site, ahead in self._prefetchers.items()}
        if not (state.rules or state.spent or state.costs or state.unused):
            return
        self._has_spent = False
        try:
            await self._store.change([Put(STATE_KEY, _encode(state))])
        except NotAgentError:
            raise
        except GatewayError as error:
            self._has_spent = True
            _log.info("cannot save the policy state, will retry", extra={"reason": str(error)})

    # Operator requests

    async def _explain(self, _method: str, body: bytes, _user: str) -> AgentResponse:
        """Return the policies' decisions for a key or key prefix."""
        prefix = msgspec.json.decode(body or b'""', type=str)
        at = self._finder.find(prefix.removesuffix("*").encode())
        if at is None:
            return AgentResponse(code=404, fault=f"no rule matches {prefix}: such keys stay at this site")
        match, sites = self._section.rules[at].match, []
        backlog_by_site = {lag.site: lag for lag in self.backlogs() if lag.match == match}
        for site in sorted(self._lines.others):
            empty = Backlog(site=site, match=match, keys=0, size=0, oldest_s=0.0)
            backlog = backlog_by_site.get(site, empty)
            decision = self._decide(backlog)
            sites.append({"site": site, "backlog": backlog, "decision": decision})
        verdicts = [
            *(() if self._nearest is None else self._nearest.verdicts(match)),
            *self._unused.verdicts(match),
        ]
        value_class = explain_class(self._section.rules[at], self._store.copy, prefix.encode())
        explanation = {"rule": match, "class": value_class, "lead": verdicts, "sites": sites}
        return AgentResponse(msgspec.json.encode(explanation))


def _sum(first: Mapping[str, int], other: Mapping[str, int]) -> dict[str, int]:
    return {match: first.get(match, 0) + other.get(match, 0) for match in {**first, **other}}


def rule_properties(rule: SiteRule) -> RuleFacts:
    """Return the properties of a rule that the policies need."""
    return RuleFacts(
        match=rule.match,
        sites=frozenset(rule.at),
        send=rule.send,
        send_by="; ".join(selector.text for selector in rule.selectors.values()),
        priority=rule.priority,
        together=rule.together,
        rpo_s=rule.rpo_ns / 1e9,
        policies=frozenset(rule.policies),
    )


def shift_of(wall_s: float) -> int:
    """Return the number of the shift within the week. Shift 0 starts on Monday at 06:00 local time."""
    local = datetime.fromtimestamp(wall_s).astimezone()
    hours = local.weekday() * 24 + local.hour - FIRST_SHIFT_HOUR
    return hours // 8 % SHIFTS
