"""All policies for the keys of one rule at one other site: each chooses among what those before it left.

In this order: compliance, intelligent, semantic, priority, cost, latency, adaptive, predictive, auto_tune.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.adaptive import CopyChoice
from gateway.cluster.replication.auto_tune import Period, Setting, Tuner
from gateway.cluster.replication.cost import SAFE, LineOffer, Waiting, choose_line
from gateway.cluster.replication.rivals import Costs

REST_S_MAX: Final = 24 * 3600.0  # how old a copy becomes that nobody reads
READ_S: Final = 3600.0  # for which a copy is kept up after somebody has read
BATCH: Final = Setting(name="batch", low=8, high=4096, start=256)
GATHER: Final = Setting(name="gather_ms", low=1, high=1000, start=1)
COMPRESS: Final = Setting(name="compress_from", low=64, high=1 << 20, start=64)  # bytes of a batch


class RuleFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What the policies have to know of a rule."""

    match: str
    sites: frozenset[str]
    send: str = "later"
    send_by: str = ""  # what labels say instead
    priority: str = "normal"
    together: str = ""
    rpo_s: float = 0.0
    policies: frozenset[str] = frozenset()


class Situation(msgspec.Struct, frozen=True, kw_only=True):
    """What is measured now."""

    size: int  # bytes that the site lacks
    oldest_s: float
    lines: Sequence[LineOffer]
    budget: float | None = None  # what is left of it


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """What one policy says, and why."""

    policy: str
    says: str
    figures: Mapping[str, float] = {}
    rivals: Mapping[str, float] = {}  # what each choice would have cost in the last days
    unit: str = ""  # of these costs


class Decision(msgspec.Struct, frozen=True, kw_only=True):
    """What all of them say together."""

    goes: bool
    is_due: bool
    verdicts: Sequence[Verdict]


class Memory(msgspec.Struct, frozen=True, kw_only=True):
    """What is kept of one rule and one site, so that another agent goes on with it."""

    has_copy: bool = True
    copy: Costs | None = None
    tuned: Mapping[str, float] = {}
    tuning: Costs | None = None


class SitePolicies:
    """Of one rule and one other site."""

    def __init__(self, rule: RuleFacts, site: str, memory: Memory | None = None) -> None:
        """`memory`: of an agent before."""
        known = memory or Memory()
        self.rule: Final = rule
        self.site: Final = site
        self.copy: Final = CopyChoice(known.copy, has_copy=known.has_copy)
        self.tuner: Final = Tuner((BATCH, GATHER, COMPRESS), known.tuning, known.tuned)
        self._period: Final = Period()
        self.read_ago_s = math.inf  # since somebody there has read these keys
        self.is_foreseen = False  # that somebody reads them in the shift that comes, or is
        self.chance = 0.0  # of that
        self.advised_send = ""  # by the analyst; empty: as the rule says
        self.is_read_advised: bool | None = None  # whether it expects reads there; None: it does not say

    def memory(self) -> Memory:
        """To be kept."""
        return Memory(
            has_copy=self.copy.has_copy,
            copy=self.copy.rivals.costs,
            tuned=self.tuner.best,
            tuning=self.tuner.rivals.costs,
        )

    def decide(self, now: Situation) -> Decision:
        """What becomes of the changes that wait."""
        rule, verdicts = self.rule, list[Verdict]()

        def say(policy: str, says: str) -> None:
            verdicts.append(Verdict(policy=policy, says=says))

        is_allowed = self.site in rule.sites
        places = ", ".join(sorted(rule.sites))
        say("compliance", f"may lie at {places}" if is_allowed else f"may not lie here, but at {places}")
        goes = is_allowed and (rule.send != "never" or bool(rule.send_by))  # the stream knows each key
        send = self.advised_send or rule.send
        by = "as the analyst advises" if self.advised_send else rule.send_by
        say("intelligent", f"send: {send}{by and f'; {by}'}")
        say("semantic", f"whole sets of {rule.together}" if rule.together else "each key by itself")
        say("priority", rule.priority)
        if not goes:
            return Decision(goes=False, is_due=False, verdicts=verdicts)
        is_urgent = rule.priority == "urgent" or send == "wait"
        if self.advised_send == "never" and not (0 < SAFE * rule.rpo_s <= now.oldest_s):
            return Decision(goes=True, is_due=False, verdicts=verdicts)  # they go once it says otherwise
        is_due = self._cost(now, is_urgent=is_urgent, verdicts=verdicts)
        is_due = self._copy(now, verdicts, is_urgent=is_urgent) and is_due
        if "auto_tune" in rule.policies:
            best, rivals = self.tuner.best, self.tuner.rivals.totals()
            says = f"about {best[BATCH.name]:.0f} changes in a message"
            verdicts.append(
                Verdict(
                    policy="auto_tune", says=says, figures=best, rivals=rivals, unit="s until one arrives"
                )
            )
        return Decision(goes=True, is_due=is_due, verdicts=verdicts)

    def _cost(self, now: Situation, *, is_urgent: bool, verdicts: list[Verdict]) -> bool:
        if "cost" not in self.rule.policies:
            return True
        waiting = Waiting(size=now.size, oldest_s=now.oldest_s, is_urgent=is_urgent)
        line = choose_line(waiting, now.lines, rpo_s=self.rule.rpo_s, budget=now.budget)
        figures = {"waiting_bytes": float(now.size), "oldest_s": now.oldest_s, "rpo_s": self.rule.rpo_s}
        figures |= {f"price of {one.name}": one.price for one in now.lines if one.is_up}
        if now.budget is not None:
            figures["budget_left"] = now.budget
        says = f"over {line.name}, now" if line else "waits for a cheaper line"
        verdicts.append(Verdict(policy="cost", says=says, figures=figures))
        return line is not None

    def _copy(self, now: Situation, verdicts: list[Verdict], *, is_urgent: bool) -> bool:
        """Whether the copy there is kept up now."""
        rule = self.rule
        is_adaptive, is_predictive = "adaptive" in rule.policies, "predictive" in rule.policies
        is_advised = "analyst" in rule.policies
        if not (is_adaptive or is_predictive or is_advised) or is_urgent:
            return True
        is_late = now.oldest_s >= SAFE * (rule.rpo_s or REST_S_MAX)
        is_read = self.read_ago_s < READ_S
        is_hot = is_adaptive and self.copy.has_copy
        if is_adaptive:
            says = "kept up" if is_hot or is_read else "rests: it is read less than it is changed"
            figures = {} if math.isinf(self.read_ago_s) else {"read_ago_s": self.read_ago_s}
            rivals = self.copy.rivals.totals()
            verdicts.append(
                Verdict(policy="adaptive", says=says, figures=figures, rivals=rivals, unit="bytes")
            )
        if is_predictive:
            says = "brought up to date for its shift" if self.is_foreseen else "nobody is expected to read it"
            verdicts.append(Verdict(policy="predictive", says=says, figures={"chance": self.chance}))
        is_expected = self.is_read_advised
        if is_advised:
            texts = {
                None: "no advice",
                True: "expects reads in this hour",
                False: "expects no reads in this hour",
            }
            verdicts.append(Verdict(policy="analyst", says=texts[is_expected]))
        if is_expected is None:  # the other policies decide, or the fixed choice: a copy always
            is_expected = not (is_adaptive or is_predictive)
        return is_late or is_read or is_hot or is_expected or (is_predictive and self.is_foreseen)

    # What is measured

    def arrived(self, count: int, delay_s: float, *, now_s: float) -> None:
        """Changes are at the other site, so long after they were made."""
        cost = self._period.add(count, delay_s, now_s=now_s) if "auto_tune" in self.rule.policies else None
        if cost is not None:
            self.tuner.measure(max(cost, 1e-3))  # what the clock can tell

    def end_hour(self, *, read: float, written: float, size: float) -> None:
        """Bytes read there and written elsewhere since the last call, and the size of all these keys."""
        self.copy.measure(read=read, written=written, size=size)

    def end_day(self) -> None:
        """Choose between each policy and its fixed rivals."""
        self.copy.end_day()
        self.tuner.rivals.end_day()
