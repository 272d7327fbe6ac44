"""The part of a site's agent that measures, asks the policies, and tells the stream of changes what to do."""

from __future__ import annotations

import asyncio
import logging
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from datetime import datetime
from typing import Any, ClassVar, Final

import msgspec

from gateway.cluster.replication.cost import GIGABYTE, LineOffer
from gateway.cluster.replication.decision import Decision, Memory, RuleFacts, SitePolicies, Situation
from gateway.cluster.replication.predictive import SHIFTS, Habit, Prefetch, Reads
from gateway.cluster.replication.rivals import Costs
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.storage.sites.advisor import Advisor, Analyst
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.config import SiteRule, SitesSection
from gateway.cluster.storage.sites.nearest_lead import LeadPort, NearestLead
from gateway.cluster.storage.sites.ports import (
    SITES,
    AgentAnswer,
    Backlog,
    Figures,
    Handler,
    Sending,
    SiteLines,
    SiteRequest,
    Urgency,
)
from gateway.cluster.storage.sites.sizes import stored_size
from gateway.cluster.storage.sites.unused_copies import UnusedCopies
from gateway.cluster.storage.sites.use import UseSums
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.features.forecasts.forecast import autoregressive

_log = logging.getLogger("gateway.sites")

MEMORY: Final = SITES + b"policies"
LOOK_S: Final = 10.0  # between two looks at what is read here
HOUR_S: Final = 3600
SHIFT_BEGINS: Final = 6  # o'clock by the local time; then every eight hours
AHEAD_S: Final = 3600  # before a shift begins its keys are brought up to date
BUDGET_DAYS: Final = 30
URGENCIES: Final = {"urgent": Urgency.URGENT, "normal": Urgency.NORMAL, "bulk": Urgency.BULK}
MEASURED: Final = frozenset({"adaptive", "predictive", "latency", "analyst"})
_encode: Final = msgspec.msgpack.Encoder().encode


class Heard(msgspec.Struct, frozen=True, array_like=True):
    """It is known now."""


class UseHere(SiteRequest, frozen=True, array_like=True):
    """What programs did at the site that says so since it said it last, by rule."""

    answer: ClassVar = Heard
    bytes: dict[str, int]  # read
    writes: dict[str, int]
    delays: dict[str, float]  # round trips in seconds from there, by site


class PolicyState(msgspec.Struct, kw_only=True):
    """What the next agent goes on with."""

    rules: dict[str, dict[str, Memory]] = {}  # by rule and site
    habits: dict[str, dict[str, Habit]] = {}  # by site and rule
    costs: dict[str, Costs] = {}  # of fetching ahead, by site
    spent: dict[str, dict[int, float]] = {}  # by line and day
    unused: dict[str, int] = {}  # hours, by rule


class Policies:
    """A `Part`, and the `SendPolicy` of the stream."""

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
        self._facts: Final = {rule.match: facts_of(rule) for rule in reversed(section.rules)}
        self._finder: Final = RuleFinder([rule.match for rule in section.rules])
        self._policies: Final[dict[tuple[str, str], SitePolicies]] = {}
        self._ahead: Final[dict[str, Prefetch]] = {}
        self._habits: Final[dict[str, dict[str, Habit]]] = {}
        self._spent: dict[str, dict[int, float]] = {}
        self.backlogs: Callable[[], Iterable[Backlog]] = tuple  # of the stream: what other sites lack now
        self._read: Final[dict[tuple[str, str], float]] = {}  # bytes in this hour, by site and rule
        self._read_at_s: Final[dict[tuple[str, str], float]] = {}
        self._written: Final[dict[tuple[str, str], float]] = {}
        self._waited: dict[tuple[str, str], int] = {}  # bytes that each lacked an hour ago
        self._untold: Final[dict[str, UseHere]] = {}
        self._nearest: NearestLead | None = None
        self.advisor: Final = Advisor(section.rules, lines.own, analyst)
        self._unused: Final = UnusedCopies(store, section.rules, lines.own)
        self._odd: Final[dict[str, str]] = {}  # figures that cannot be
        self._hour = self._shift = -1
        self._has_spent = False  # since the state was last persisted
        self.arrived: Final = Counter[tuple[str, str]]()  # bytes that were delivered, by site and rule

    def lead_by(self, leads: LeadPort) -> None:
        """Let the policy `latency` say who leads."""
        self._nearest = NearestLead(self._lines, self._section.rules, leads) or None

    # As `SendPolicy`

    def sending(self, backlog: Backlog) -> Sending | None:
        """As `SendPolicy.sending`."""
        decision, policies = self._decide(backlog), self._of(backlog.site, backlog.match)
        if not decision.goes:
            return None
        urgency = URGENCIES[policies.rule.priority]
        if "auto_tune" not in policies.rule.policies:
            return Sending(is_due=decision.is_due, urgency=urgency)
        values = policies.tuner.values
        return Sending(
            is_due=decision.is_due,
            urgency=urgency,
            batch=round(values["batch"]),
            gather_s=0.0 if urgency is Urgency.URGENT else values["gather_ms"] / 1000,
            is_compressed=backlog.size >= values["compress_from"],
        )

    def sent(self, backlog: Backlog, *, keys: int, size: int, delay_s: float) -> None:
        """As `SendPolicy.sent`."""
        policies = self._of(backlog.site, backlog.match)
        if keys and delay_s >= 0:  # otherwise the clock was set back
            policies.arrived(keys, delay_s, now_s=self._now_s())
        key = backlog.site, backlog.match
        self._written[key] = self._written.get(key, 0.0) + size
        self.arrived[key] += size
        figures = self._lines.figures(backlog.site)
        if figures is not None and "cost" in policies.rule.policies:
            line = f"{backlog.site}/{figures.line}"
            price = self._price(backlog.site, figures.line)
            if price:
                days = self._spent.setdefault(line, {})
                today = self._day()
                days[today] = days.get(today, 0.0) + price * size / GIGABYTE
                self._has_spent = True

    def is_paused(self, backlog: Backlog) -> bool:
        """Return whether a policy holds these changes back on purpose."""
        return self._lines.is_reached(backlog.site) and not self._decide(backlog).is_due

    def _of(self, site: str, match: str) -> SitePolicies:
        key = site, match
        if key not in self._policies:
            self._policies[key] = SitePolicies(self._facts[match], site)
        return self._policies[key]

    def _decide(self, backlog: Backlog) -> Decision:
        policies = self._of(backlog.site, backlog.match)
        read_at_s = self._read_at_s.get((backlog.site, backlog.match))
        policies.read_ago_s = math.inf if read_at_s is None else self._now_s() - read_at_s
        policies.advised_send = self.advisor.send_of(backlog.match)
        policies.is_read_advised = self.advisor.expects_reads(backlog.site, backlog.match)
        figures = self._lines.figures(backlog.site)
        situation = Situation(
            size=backlog.size,
            oldest_s=backlog.oldest_s,
            lines=self._offers(backlog.site, figures),
            budget=None if figures is None else self._budget(backlog.site, figures.line),
        )
        return policies.decide(situation)

    def _offers(self, site: str, figures: Figures | None) -> list[LineOffer]:
        """The line in use is the cheapest one that works."""
        other = self._section.others.get(site)
        speed = 0.0 if figures is None else figures.bytes_per_s
        if not self._is_sound(f"speed to {site}", speed, most=1e12):
            speed = 0.0
        return [
            LineOffer(
                name=name,
                price=line.price,
                bytes_per_s=speed,
                is_up=figures is not None and figures.line == name,
            )
            for name, line in (other.lines if other else {}).items()
        ]

    def _price(self, site: str, line: str) -> float:
        other = self._section.others.get(site)
        return other.lines[line].price if other is not None and line in other.lines else 0.0

    def _budget(self, site: str, line: str) -> float | None:
        other = self._section.others.get(site)
        budget = other.lines[line].budget if other is not None and line in other.lines else None
        if budget is None:
            return None
        first = self._day() - BUDGET_DAYS
        spent = self._spent.get(f"{site}/{line}", {})
        return budget - sum([money for day, money in spent.items() if day > first])

    def _is_sound(self, what: str, value: float, *, most: float) -> bool:
        """Figures that cannot be change nothing, and are told once."""
        if math.isfinite(value) and 0 <= value <= most:
            return True
        if what not in self._odd:
            self._odd[what] = f"found {value:g} as {what}, expected 0 to {most:g}: it is not used"
            _log.warning("a measured figure cannot be", extra={"reason": self._odd[what]})
        return False

    # As `Part`

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """As `Part.handlers`."""
        return {UseHere: self._hear_use}

    @property
    def answers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentAnswer]]]:
        """As `Part.answers`."""
        return {"explain": self._explain}

    def troubles(self) -> Collection[str]:
        """As `Part.troubles`."""
        found = [*self._odd.values(), *self.advisor.troubles()]
        for site, other in self._section.others.items():
            for line in other.lines:
                left = self._budget(site, line)
                if left is not None and left <= 0:
                    found.append(
                        f"the budget of the line {line} to {site} is spent: only urgent changes use it"
                    )
        return [*found, *filter(None, map(self._over_budget, self.backlogs()))]

    def _over_budget(self, backlog: Backlog) -> str:
        """Return a warning if changes wait because they cost more than the rest of the budget."""
        figures = self._lines.figures(backlog.site)
        if figures is None or "cost" not in self._facts[backlog.match].policies:
            return ""
        left = self._budget(backlog.site, figures.line)
        cost = self._price(backlog.site, figures.line) * backlog.size / GIGABYTE
        if left is None or not 0 < left < cost or not self.is_paused(backlog):
            return ""
        return (
            f"changes of {backlog.match} wait: they cost more than is left of the budget of the line "
            f"{figures.line} to {backlog.site}; see `gateway cluster explain`"
        )

    async def run(self) -> None:
        """As `Part.run`."""
        await self._store.copy.reach(0)
        self._remember()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.advisor.run())
            tasks.create_task(self._measure())

    async def _measure(self) -> None:
        use = UseSums(self._store.copy)
        while True:
            await asyncio.sleep(LOOK_S)
            read, written = (
                {match: count for match, count in one.items() if self._is_measured(match)}
                for one in use.take()
            )
            self._unused.note([*read, *written])
            self.advisor.note_lags(self.backlogs)
            if self._nearest is not None:
                self._nearest.hear(self._lines.own, written, {})
            for site in self._lines.others:
                await self._tell(site, read, written)
            if self._end_periods():
                self.advisor.end_hour()
                await self._unused.end_hour()
                if self._nearest is not None:
                    await self._nearest.end_hour()
                await self._keep()
            elif self._has_spent:  # a restart must not renew the budget
                await self._keep()

    def _is_measured(self, match: str) -> bool:
        return match in self._facts and bool(MEASURED & self._facts[match].policies)

    async def _tell(self, site: str, read: Mapping[str, int], written: Mapping[str, int]) -> None:
        """What was done here since the last time that the site heard it."""
        before = self._untold.pop(site, UseHere({}, {}, {}))
        told = UseHere(
            _sum(before.bytes, read),
            _sum(before.writes, written),
            {} if self._nearest is None else self._nearest.delays(),
        )
        if not (told.bytes or told.writes):
            return
        self._untold[site] = told
        if self._lines.is_reached(site):
            try:
                await self._lines.ask(site, told, within_s=LOOK_S)
            except GatewayError as error:
                _log.debug("what is read is told later", extra={"site": site, "reason": str(error)})
            else:
                del self._untold[site]

    async def _hear_use(self, site: str, told: Any) -> Heard:
        for match, count in told.bytes.items():
            if match in self._facts and self._is_sound(f"bytes read at {site}", count, most=1e15):
                key = site, match
                self._read[key] = self._read.get(key, 0.0) + count
                self._read_at_s[key] = self._now_s()
                self.advisor.note_read(site, match)
                if site in self._ahead:
                    self._ahead[site].read(match, count)
        delays = {
            other: delay_s
            for other, delay_s in told.delays.items()
            if self._is_sound(f"round trip from {site} to {other}", delay_s, most=HOUR_S)
        }
        if self._nearest is not None:
            self._nearest.hear(site, told.writes, delays)
        return Heard()

    # Hours, shifts and days

    def _now_s(self) -> float:
        return self._clock.monotonic_ns() / 1e9

    def _wall_s(self) -> float:
        return self._clock.wall_ns() / 1e9

    def _day(self) -> int:
        return int(self._wall_s() // (24 * HOUR_S))

    def _end_periods(self) -> bool:
        """Whether an hour is over."""
        hour = int(self._wall_s() // HOUR_S)
        if hour == self._hour:
            return False
        is_first, self._hour = self._hour < 0, hour
        shift = shift_of(self._wall_s() + AHEAD_S)
        sizes = self._sizes()
        waiting = {(one.site, one.match): one.size for one in self.backlogs()}
        for site in self._lines.others:
            if shift != self._shift:
                self._begin_shift(site, shift, sizes)
            for match, facts in self._facts.items():
                if is_first or not MEASURED & facts.policies or site not in facts.sites:
                    continue
                key = site, match
                self._of(site, match).end_hour(
                    read=self._read.pop(key, 0.0),
                    written=self._written.pop(key, 0.0)
                    + max(0, waiting.get(key, 0) - self._waited.get(key, 0)),
                    size=sizes.get(match, 0.0),
                )
                if hour % 24 == 0:
                    self._of(site, match).end_day()
        self._shift, self._waited = shift, waiting
        if hour % 24 == 0 and self._nearest is not None:
            self._nearest.end_day()
        return True

    def _begin_shift(self, site: str, shift: int, sizes: Mapping[str, float]) -> None:
        names = {
            match: sizes.get(match, 1.0)
            for match, facts in self._facts.items()
            if "predictive" in facts.policies and site in facts.sites
        }
        if not names:
            return
        ahead = self._ahead.get(site)
        if ahead is None:
            ahead = self._ahead[site] = self._new_ahead(site, None)
        elif self._shift >= 0:
            ahead.end_shift(self._shift)
            if shift % 3 == 0:
                ahead.rivals.end_day()
        chosen = ahead.begin_shift(shift, names)
        for match in names:
            policies = self._of(site, match)
            policies.chance = ahead.chances.get(match, 0.0)
            policies.is_foreseen = match in chosen

    def _new_ahead(self, site: str, costs: Costs | None) -> Prefetch:
        habits = self._habits.setdefault(site, {})
        reads = Reads(habits, other=lambda past, steps: autoregressive(past, steps, differences=0))
        return Prefetch(math.inf, reads, costs)

    def _sizes(self) -> dict[str, float]:
        """Of all keys of each rule whose policies have to know."""
        found: dict[str, float] = {}
        for match, facts in self._facts.items():
            if MEASURED & facts.policies:
                first = match.removesuffix("*").encode()
                end = first + (b"\xff" * 8 if match.endswith("*") else b"\x00")
                copy = self._store.copy
                found[match] = float(
                    sum([len(key) + stored_size(copy, key, item) for key, item in copy.range(first, end)])
                )
        return found

    # What the next agent goes on with

    def _remember(self) -> None:
        item = self._store.copy.get(MEMORY)
        if item is None:
            return
        try:
            kept = msgspec.msgpack.decode(item.value, type=PolicyState)
        except DECODE_ERRORS as error:
            _log.warning("policies begin anew", extra={"reason": str(error)})
            return
        self._spent = kept.spent
        self._unused.hours.update({match: kept.unused.get(match, 0) for match in self._unused.hours})
        self._habits.update(kept.habits)
        for match, sites in kept.rules.items():
            for site, memory in sites.items() if match in self._facts else ():
                self._policies[site, match] = SitePolicies(self._facts[match], site, memory)
        for site, costs in kept.costs.items():
            self._ahead[site] = self._new_ahead(site, costs)

    async def _keep(self) -> None:
        kept = PolicyState(spent=self._spent, habits=self._habits, unused=self._unused.hours)
        for (site, match), policies in self._policies.items():
            if policies.rule.policies:
                kept.rules.setdefault(match, {})[site] = policies.memory()
        kept.costs = {site: ahead.rivals.costs for site, ahead in self._ahead.items()}
        if not (kept.rules or kept.spent or kept.costs or kept.unused):
            return
        self._has_spent = False
        try:
            await self._store.change([Put(MEMORY, _encode(kept))])
        except NotAgent:
            raise
        except GatewayError as error:
            self._has_spent = True
            _log.info("what policies know is kept later", extra={"reason": str(error)})

    # People

    async def _explain(self, _method: str, body: bytes, _who: str) -> AgentAnswer:
        """What is decided about a key, or about all that begin so."""
        prefix = msgspec.json.decode(body or b'""', type=str)
        at = self._finder.find(prefix.removesuffix("*").encode())
        if at is None:
            return AgentAnswer(code=404, fault=f"no rule matches {prefix}: such keys stay at this site")
        match, found = self._section.rules[at].match, []
        lacking = {one.site: one for one in self.backlogs() if one.match == match}
        for site in sorted(self._lines.others):
            nothing = Backlog(site=site, match=match, keys=0, size=0, oldest_s=0.0)
            backlog = lacking.get(site, nothing)
            decision = self._decide(backlog)
            found.append({"site": site, "backlog": backlog, "decision": decision})
        lead = [
            *(() if self._nearest is None else self._nearest.verdicts(match)),
            *self._unused.verdicts(match),
        ]
        return AgentAnswer(msgspec.json.encode({"rule": match, "lead": lead, "sites": found}))


def _sum(one: Mapping[str, int], other: Mapping[str, int]) -> dict[str, int]:
    return {match: one.get(match, 0) + other.get(match, 0) for match in {**one, **other}}


def facts_of(rule: SiteRule) -> RuleFacts:
    """What the policies have to know of a rule."""
    return RuleFacts(
        match=rule.match,
        sites=frozenset(rule.at),
        send=rule.send,
        send_by="" if rule.send_by is None else rule.send_by.text,
        priority=rule.priority,
        together=rule.together,
        rpo_s=rule.rpo_ns / 1e9,
        policies=frozenset(rule.policies),
    )


def shift_of(wall_s: float) -> int:
    """Of the week: 0 begins on Monday at six."""
    local = datetime.fromtimestamp(wall_s).astimezone()
    hours = local.weekday() * 24 + local.hour - SHIFT_BEGINS
    return hours // 8 % SHIFTS
