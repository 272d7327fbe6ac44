"""Combined replication policies for the keys of one rule at one remote site.

Each policy chooses among the options that the earlier ones left, in this order: compliance, intelligent,
semantic, priority, cost, latency, adaptive, predictive, auto_tune.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.adaptive import CopyChoice
from gateway.cluster.replication.auto_tune import Tuner
from gateway.cluster.replication.cost import LinkOffer, SiteBacklog, choose_link, deadline_s
from gateway.cluster.replication.rivals import Costs

READ_S: Final = 3600.0  # how long a copy is kept up to date after a read


class RuleFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The properties of a rule that the policies need."""

    match: str
    sites: frozenset[str]
    send: str = "later"
    send_by: str = ""  # description of the label-based override of `send`
    priority: str = "normal"
    together: str = ""
    rpo_s: float = 0.0
    policies: frozenset[str] = frozenset()


class Situation(msgspec.Struct, frozen=True, kw_only=True):
    """Current measurements for one rule and remote site."""

    size: int  # backlog in bytes
    oldest_s: float
    lines: Sequence[LinkOffer]
    budget: float | None = None  # remaining budget


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """One policy's decision and the figures behind it."""

    policy: str
    says: str
    figures: Mapping[str, float] = {}
    rivals: Mapping[str, float] = {}  # what each choice would have cost over the last few days
    unit: str = ""  # unit of these costs


class Decision(msgspec.Struct, frozen=True, kw_only=True):
    """The combined decision of all policies."""

    goes: bool
    is_due: bool
    verdicts: Sequence[Verdict]


class SavedPolicyState(msgspec.Struct, frozen=True, kw_only=True):
    """Policy state for one rule and site, persisted so that the next site agent can resume."""

    has_copy: bool = True
    copy: Costs | None = None


class SitePolicies:
    """The replication policies for one rule and one remote site."""

    def __init__(self, rule: RuleFacts, site: str, memory: SavedPolicyState | None = None) -> None:
        """Initialise the policies. `memory` is the state saved by a previous agent."""
        saved = memory or SavedPolicyState()
        self.rule: Final = rule
        self.site: Final = site
        self.copy: Final = CopyChoice(saved.copy, has_copy=saved.has_copy)
        self.tuner: Final = Tuner()
        self.read_ago_s = math.inf  # time since the site last read these keys
        self.is_read_predicted = False  # whether a read is predicted for the current or next shift
        self.read_probability = 0.0  # probability of that read
        self.advised_send = ""  # the analyst's send mode; empty to use the rule's
        self.is_read_advised: bool | None = None  # whether the analyst expects reads; None without advice

    def saved_state(self) -> SavedPolicyState:
        """Return the state to persist."""
        return SavedPolicyState(has_copy=self.copy.has_copy, copy=self.copy.rivals.costs)

    @property
    def is_urgent(self) -> bool:
        """Whether the changes are exempt from pauses and budgets."""
        return self.rule.priority == "urgent" or (self.advised_send or self.rule.send) == "wait"

    def decide(self, now: Situation) -> Decision:
        """Decide whether and when to send the pending changes."""
        rule, verdicts = self.rule, list[Verdict]()

        def add_verdict(policy: str, text: str) -> None:
            verdicts.append(Verdict(policy=policy, says=text))

        is_allowed = self.site in rule.sites
        allowed_sites = ", ".join(sorted(rule.sites))
        add_verdict(
            "compliance",
            f"may be stored at {allowed_sites}"
            if is_allowed
            else f"may not be stored here, only at {allowed_sites}",
        )
        # the stream decides per key
        is_replicated = is_allowed and (rule.send != "never" or bool(rule.send_by))
        send = self.advised_send or rule.send
        by = "as advised by the analyst" if self.advised_send else rule.send_by
        add_verdict("intelligent", f"send: {send}{by and f'; {by}'}")
        add_verdict(
            "semantic", f"complete sets of {rule.together}" if rule.together else "each key separately"
        )
        add_verdict("priority", rule.priority)
        if not is_replicated:
            return Decision(goes=False, is_due=False, verdicts=verdicts)
        is_urgent = self.is_urgent
        if self.advised_send == "never" and now.oldest_s < deadline_s(rule.rpo_s):
            return Decision(goes=True, is_due=False, verdicts=verdicts)
        is_due = self._apply_cost_policy(now, is_urgent=is_urgent, verdicts=verdicts)
        is_due = self._should_update_copy(now, verdicts, is_urgent=is_urgent) and is_due
        if "auto_tune" in rule.policies:
            best = self.tuner.best
            verdicts.append(
                Verdict(
                    policy="auto_tune",
                    says=f"about {best.batch} changes per message",
                    figures={
                        "batch": best.batch,
                        "gather_ms": 1000 * best.gather_s,
                        "compress_from": best.compress_from,
                    },
                    rivals=self.tuner.delays_s,
                    unit="s of delay per change",
                )
            )
        return Decision(goes=True, is_due=is_due, verdicts=verdicts)

    def _apply_cost_policy(self, now: Situation, *, is_urgent: bool, verdicts: list[Verdict]) -> bool:
        if "cost" not in self.rule.policies:
            return True
        waiting = SiteBacklog(size=now.size, oldest_s=now.oldest_s, is_urgent=is_urgent)
        line = choose_link(waiting, now.lines, rpo_s=self.rule.rpo_s, budget=now.budget)
        figures = {"waiting_bytes": float(now.size), "oldest_s": now.oldest_s, "rpo_s": self.rule.rpo_s}
        figures |= {f"price of {link.name}": link.price for link in now.lines if link.is_up}
        if now.budget is not None:
            figures["budget_left"] = now.budget
        text = f"send now over {line.name}" if line else "waiting for a cheaper line"
        verdicts.append(Verdict(policy="cost", says=text, figures=figures))
        return line is not None

    def _should_update_copy(self, now: Situation, verdicts: list[Verdict], *, is_urgent: bool) -> bool:
        """Return whether the remote copy should be updated now."""
        rule = self.rule
        is_adaptive, is_predictive = "adaptive" in rule.policies, "predictive" in rule.policies
        is_advised = "analyst" in rule.policies
        if not (is_adaptive or is_predictive or is_advised) or is_urgent:
            return True
        is_late = now.oldest_s >= deadline_s(rule.rpo_s)
        is_read = self.read_ago_s < READ_S
        is_hot = is_adaptive and self.copy.has_copy
        if is_adaptive:
            text = "kept up to date" if is_hot or is_read else "paused: read less often than it is changed"
            figures = {} if math.isinf(self.read_ago_s) else {"read_ago_s": self.read_ago_s}
            rivals = self.copy.rivals.totals()
            verdicts.append(
                Verdict(policy="adaptive", says=text, figures=figures, rivals=rivals, unit="bytes")
            )
        if is_predictive:
            text = "updated for the site's shift" if self.is_read_predicted else "no reads expected"
            verdicts.append(
                Verdict(policy="predictive", says=text, figures={"chance": self.read_probability})
            )
        is_expected = self.is_read_advised
        if is_advised:
            texts = {
                None: "no advice",
                True: "expects reads in this hour",
                False: "expects no reads in this hour",
            }
            verdicts.append(Verdict(policy="analyst", says=texts[is_expected]))
        if is_expected is None:  # leave it to the other policies; without them, always keep a copy
            is_expected = not (is_adaptive or is_predictive)
        return is_late or is_read or is_hot or is_expected or (is_predictive and self.is_read_predicted)

    # Measurements

    def end_hour(self, *, read: float, written: float, size: float) -> None:
        """Record the bytes read at the site and written elsewhere since the last call, and the size of all
        keys.
        """
        self.copy.measure(read=read, written=written, size=size)

    def end_day(self) -> None:
        """Choose between each policy and its fixed alternatives."""
        self.copy.end_day()
