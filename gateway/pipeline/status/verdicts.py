"""Derives the state of one component from the facts that it reports over time. No I/O and no timers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.aio.tasks.crashes import CrashLoop, TaskProblem
from gateway.core.clock import NS_PER_S
from gateway.core.formatting import count, duration
from gateway.core.health.components import Component, ComponentState
from gateway.core.health.fullness import Fullness

LATE_NS: Final = 30 * NS_PER_S
"""A component falls behind if its oldest pending work has this age, and its backlog keeps growing."""
_STEP_NS: Final = 40 * NS_PER_S  # between two comparisons of a backlog
_GROWING_STEPS: Final = 3  # a short burst, or a schedule that releases its backlog, falls into at most two
_SHRINKING_STEPS: Final = 2
TREND_NS: Final = _GROWING_STEPS * _STEP_NS
"""The time for which a backlog must grow in both size and age."""
_WORKING: Final = frozenset({ComponentState.OK, ComponentState.DEGRADED})


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """The health model's assessment of a component. Times are monotonic."""

    facts: Component
    base_state: ComponentState  # the reported state, but down if startup fails or times out
    base_reason: str
    problems: tuple[str, ...]  # the component's warnings plus those derived by the model
    since_ns: int  # when it was first seen in this state
    progress_ns: int | None
    is_stalled: bool = False
    needs_restart: bool = False
    waiting_for: str = ""  # ID of the failed component that blocks its pending work
    standby_ns: int = 0  # when it was last seen on standby

    @property
    def state(self) -> ComponentState:
        """The overall state: the base state, or degraded if an otherwise healthy component has problems."""
        return _overall_state(self.base_state, self.problems)

    @property
    def reason(self) -> str:
        """A description of all the component's problems."""
        return "; ".join(filter(None, (self.base_reason, *self.problems)))

    @property
    def sentence(self) -> str:
        """The state and the reason, with the name of the component."""
        return describe(self.facts, self.state, self.reason)

    def has_lost(self, device: str) -> bool:
        """Return whether this link is down, or one of its devices does not respond."""
        return self.state is ComponentState.DOWN or self.facts.outages.get(device) is not None


def describe(facts: Component, state: ComponentState, reason: str) -> str:
    """Return a sentence such as "link plc is down: connection refused"."""
    subject = f"{facts.kind.value} {facts.name} is {state.value}"
    return f"{subject}: {reason}" if reason else subject


def _overall_state(state: ComponentState, problems: Sequence[str]) -> ComponentState:
    return ComponentState.DEGRADED if problems and not state.is_problem else state


class _Backlog:
    """Detects a component that falls behind. A large backlog that is shrinking is not a problem."""

    def __init__(self) -> None:
        self._checkpoint: tuple[int, Component] | None = None
        self._rises = self._falls = 0  # consecutive steps
        self._is_growing = False

    def is_falling_behind(self, facts: Component, now_ns: int, *, is_blocked: bool) -> bool:
        """Record a sample and return whether the backlog is old and growing.

        Growth during an outage, or while `is_blocked` by a dependency, does not count. A brief reconnection
        is no outage, and a backlog that stops growing, as at its size limit, has not begun to drain.
        """
        if is_blocked or not facts.pending or facts.state in {ComponentState.DOWN, ComponentState.STANDBY}:
            self._checkpoint, self._is_growing, self._rises = None, False, 0
        elif self._checkpoint is None:
            self._checkpoint = now_ns, facts
        elif now_ns - self._checkpoint[0] >= _STEP_NS:
            before = self._checkpoint[1]
            has_grown = facts.pending > before.pending and facts.pending_age_ns > before.pending_age_ns
            self._rises = self._rises + 1 if has_grown else 0
            self._falls = self._falls + 1 if facts.pending < before.pending else 0
            is_lasting = (
                self._is_growing and self._falls < _SHRINKING_STEPS and facts.pending_age_ns >= LATE_NS
            )
            self._is_growing = is_lasting or self._rises >= _GROWING_STEPS
            self._checkpoint = now_ns, facts
        return self._is_growing and facts.pending_age_ns >= LATE_NS


class Tracker:
    """The state of one component that is kept between health samples."""

    def __init__(self, facts: Component, now_ns: int) -> None:
        self.verdict: Verdict | None = None
        self._progress = facts.progress
        self._activity = facts.activity
        self._progress_ns = now_ns if facts.progress else None
        self._waiting_ns: int | None = None  # when it began to have pending work, or began starting
        # time of the first recovery from an outage since its last progress
        self._resumed_ns: int | None = None
        self._active_ns = 0
        self._standby_ns = 0
        self._backlog: Final = _Backlog()
        self._fullness: Final = Fullness()
        self._failure: Component | None = None  # its last report of a failure, until it recovers

    def observe(self, facts: Component, now_ns: int) -> None:
        """Record a new sample."""
        if facts.progress_ns is not None:
            self._progress_ns = facts.progress_ns
        elif facts.progress != self._progress:
            self._progress, self._progress_ns = facts.progress, now_ns
        if facts.state is ComponentState.STANDBY:
            self._standby_ns = now_ns
        is_starting = facts.state is ComponentState.STARTING
        if facts.state is ComponentState.STANDBY or not (facts.pending or is_starting):
            self._waiting_ns = self._resumed_ns = None
        elif self._waiting_ns is None:
            self._waiting_ns = now_ns
        elif self._failure is not None and facts.state is ComponentState.OK and self._may_resume():
            self._waiting_ns = self._resumed_ns = now_ns
        if facts.activity and facts.activity != self._activity:
            self._activity, self._active_ns = facts.activity, now_ns
        if not is_starting:
            self._failure = facts if facts.state.is_problem else None
        if facts.listener is not None:
            self._fullness.observe(facts.listener, now_ns)

    def evaluate(
        self, facts: Component, now_ns: int, *, crashes: Sequence[TaskProblem], waiting_for: str = ""
    ) -> Verdict:
        """Return the verdict on the last sample. `waiting_for` names a failed dependency."""
        state, reason = facts.state, facts.reason
        if waiting_for and self._waiting_ns is not None:
            self._waiting_ns = now_ns
        advanced_ns = max(self._progress_ns or 0, self._active_ns)
        idle_ns = 0 if self._waiting_ns is None else now_ns - max(self._waiting_ns, advanced_ns)
        is_overdue = idle_ns >= facts.stall_ns
        is_stalled = is_overdue and state in _WORKING
        if state is ComponentState.STARTING:
            if self._failure is not None and self._failure.state is ComponentState.DOWN:
                # a retry does not count as a recovery
                state, reason = ComponentState.DOWN, reason or self._failure.reason
            elif is_overdue:
                state, reason = (
                    ComponentState.DOWN,
                    reason or f"still starting after {duration(idle_ns / 1e9)}",
                )
        problems = [*facts.warnings, *[crash.reason for crash in crashes]]
        if is_stalled:
            stall = (
                f"no progress for {duration(idle_ns / 1e9)} (pending {facts.unit}: {count(facts.pending)})"
            )
            reason = "; ".join(filter(None, (reason, stall)))
            # otherwise the stall may be the same failure; avoid a second warning
            if state is ComponentState.OK:
                problems.append(reason)
                reason = ""
        if self._backlog.is_falling_behind(facts, now_ns, is_blocked=bool(waiting_for)) and not is_stalled:
            problems.append(
                "falling behind: work arrives faster than it completes "
                f"(pending {facts.unit}: {count(facts.pending)}, the oldest "
                f"for {duration(facts.pending_age_ns / 1e9)})"
            )
        if facts.listener is not None and (full := self._fullness.reason(facts.listener, now_ns)):
            problems.append(full)
        is_crashing = any(isinstance(problem, CrashLoop) for problem in crashes)
        before = self.verdict
        return Verdict(
            facts=facts,
            base_state=state,
            base_reason=reason,
            problems=tuple(problems),
            since_ns=before.since_ns
            if before is not None and before.state is _overall_state(state, problems)
            else now_ns,
            progress_ns=self._progress_ns,
            is_stalled=is_stalled,
            needs_restart=facts.is_vital and (is_crashing or (is_stalled and idle_ns >= 2 * facts.stall_ns)),
            waiting_for=waiting_for if facts.pending else "",
            standby_ns=self._standby_ns,
        )

    def _may_resume(self) -> bool:
        """Return whether the stall timer restarts after an outage. Flapping must not hide a stall."""
        return self._resumed_ns is None or (self._progress_ns or 0) > self._resumed_ns
