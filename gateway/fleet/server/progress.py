"""One roll-out: whose turn it is, when the next stage begins, and when it stops. No I/O; time is an argument.

A stage ends when enough gateways have *kept* the update. One that failed leaves its place to another, so a
roll-out never goes on without the evidence that its stage asks for.
"""

from __future__ import annotations

from collections import Counter
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from gateway.core.figures import duration
from gateway.fleet.errors import FleetError
from gateway.fleet.recipients import awaits_configuration
from gateway.fleet.report import FAILURES, UNDER_WAY, Phase, Update
from gateway.fleet.rollout import Rollout

Course: TypeAlias = Literal["running", "stopped", "returning", "replaced"]
Outcome: TypeAlias = Literal["open", "under way", "kept", "failed", "returned"]


class BothClocks(NamedTuple):
    """Pauses and silence are measured in running time, so a clock that is set changes neither."""

    wall_ms: int
    running_s: float


class RolloutRecord(msgspec.Struct, frozen=True, kw_only=True):
    """What the store keeps of a roll-out."""

    rollout: Rollout
    groups: tuple[str, ...]
    course: Course = "running"
    reason: str = ""  # why it is stopped or returns
    since_ms: int = 0
    stage: int = 0  # from 0
    is_finished: bool = False  # no gateway was left to do it, or to return
    outcomes: dict[Outcome, int] = {}  # once it is replaced, and its turns are forgotten


class GatewayProgress(msgspec.Struct, frozen=True, kw_only=True):
    """What the store keeps of one gateway in one roll-out."""

    outcome: Outcome
    attempt: int
    phase: Phase  # as the gateway last said
    reason: str = ""
    since_ms: int = 0
    is_excused: bool = False  # a person has seen this failure, and let the roll-out go on
    is_overdue: bool = False  # it failed by the server's verdict, not by its own report
    awaits_configuration: bool = False  # the configuration has nothing for it; the outcome is `open`
    is_outdated: bool = False  # the configuration was extended after its turn began


def stage_size(stage: str, gateways: int) -> int:
    """How many of so many gateways a stage is for. A share is rounded up."""
    if stage == "all":
        return gateways
    if stage.endswith("%"):
        return -(-gateways * int(stage[:-1]) // 100)
    return min(gateways, int(stage))


class RolloutProgress:
    """`unsaved` names the gateways whose turns changed; whoever saves them empties it."""

    def __init__(self, record: RolloutRecord, turns: dict[str, GatewayProgress], now: BothClocks) -> None:
        self.record = record
        self.turns: Final = turns
        self.unsaved: Final[set[str]] = set()
        self.outcomes: Final = Counter(turn.outcome for turn in turns.values())
        stages = record.rollout.policy.stages
        self.stages: Final = stages if stages[-1:] in {("all",), ("100%",)} else (*stages, "all")
        self._failures: Final = {name for name, turn in turns.items() if _counts_as_failure(turn)}
        self.awaiting_configuration: Final = {name for name in turns if turns[name].awaits_configuration}
        # Of those under way: when their phase began. After a restart the wait begins again.
        self._began_s: Final = {name: now.running_s for name in turns if turns[name].outcome == "under way"}
        self._pause_ends_s: float | None = None
        self._stop_at_too_many_failures(now)  # the server may have ended between saving one and the other

    def outcome(self, gateway: str) -> Outcome:
        """`open` where it has not begun."""
        turn = self.turns.get(gateway)
        return "open" if turn is None else turn.outcome

    def pause_left_s(self, now: BothClocks) -> float | None:
        """None outside the pause between two stages."""
        return None if self._pause_ends_s is None else max(0.0, self._pause_ends_s - now.running_s)

    def included(self, gateways: int) -> int:
        """Return how many of so many gateways count: not those that the configuration has nothing for."""
        return gateways - len(self.awaiting_configuration)

    def extended(self, rollout: Rollout, now: BothClocks) -> None:
        """Continue with a configuration that was extended. Installers that could not open it try again."""
        if rollout == self.record.rollout:
            return
        self.record = replace(self.record, rollout=rollout)
        for gateway, turn in tuple(self.turns.items()):
            if turn.awaits_configuration and turn.attempt:
                self._set(gateway, replace(turn, attempt=turn.attempt + 1), now)
            elif turn.outcome == "under way":
                self.turns[gateway] = replace(turn, is_outdated=True)
                self.unsaved.add(gateway)

    # What gateways say

    def reported(self, gateway: str, update: Update, now: BothClocks) -> None:
        """Take over what a gateway says of itself. What it says of an earlier attempt is ignored."""
        turn = self.turns.get(gateway)
        if awaits_configuration(update):
            self._await_configuration(gateway, update, now)
            return
        has_begun = update.phase in UNDER_WAY or update.phase in {"kept", "returned", "failed"}
        if turn is None and not has_begun and update.phase != "refused":
            return
        attempt = 0 if turn is None else turn.attempt
        outcome = self._outcome_of(update, turn)
        if outcome is None or (outcome != "kept" and has_begun and update.attempt < attempt):
            return
        is_same = turn is not None and (turn.outcome, turn.phase) == (outcome, update.phase)
        if is_same and gateway not in self.awaiting_configuration:
            return
        self._set(
            gateway,
            GatewayProgress(
                outcome=outcome,
                attempt=max(attempt, update.attempt),
                phase=update.phase,
                reason=update.reason,
                since_ms=now.wall_ms,
                is_outdated=turn is not None and turn.is_outdated and outcome == "under way",
            ),
            now,
        )

    def _await_configuration(self, gateway: str, update: Update, now: BothClocks) -> None:
        """`update.attempt` is 0 where the agent noticed it, and higher where the installer did."""
        turn = self.turns.get(gateway)
        attempt = update.attempt
        if turn is not None:
            if 0 < attempt < turn.attempt or (turn.awaits_configuration and attempt <= turn.attempt):
                return
            attempt = max(turn.attempt, attempt + turn.is_outdated)
        waiting = GatewayProgress(
            outcome="open",
            attempt=attempt,
            phase="waiting",
            reason=update.reason,
            since_ms=now.wall_ms,
            awaits_configuration=True,
        )
        self._set(gateway, waiting, now)

    def _outcome_of(self, update: Update, turn: GatewayProgress | None) -> Outcome | None:
        """None where the report changes nothing."""
        phase = update.phase
        if phase == "kept" or phase == "returned":
            return phase
        if turn is not None and phase in FAILURES and update.attempt < turn.attempt:
            # It still tells of the attempt before, unless it was refused before the installer saw it.
            return "failed" if update.attempt == 0 and turn.outcome == "under way" else None
        if phase in FAILURES:
            return "failed"
        if turn is not None and turn.is_overdue and phase == turn.phase:
            return None
        if phase in UNDER_WAY:
            return "under way"
        if phase == "ready" and turn is not None and turn.outcome == "under way":
            return "under way" if self.record.course == "running" else "open"  # the permit was lost
        return "open"

    def may_begin(self, gateway: str, update: Update) -> bool:
        """Whether a gateway waits for a permit."""
        turn = self.turns.get(gateway)
        if turn is None or (awaits_configuration(update) and not update.attempt):
            return update.phase == "ready"
        is_second_try = update.phase in FAILURES and update.attempt < turn.attempt
        return turn.outcome in {"open", "under way"} and (update.phase == "ready" or is_second_try)

    def has_room(self, gateways: int) -> bool:
        """Whether one more of so many gateways may begin now."""
        if self.record.course != "running":
            return False
        if self.record.stage == len(self.stages) - 1:
            return True
        begun = self.outcomes["kept"] + self.outcomes["under way"]
        return begun < stage_size(self.stages[self.record.stage], max(1, self.included(gateways)))

    def begin(self, gateway: str, now: BothClocks) -> None:
        """It is a gateway's turn."""
        turn = self.turns.get(gateway)
        attempt = 1 if turn is None else max(1, turn.attempt)
        self._set(
            gateway,
            GatewayProgress(outcome="under way", attempt=attempt, phase="ready", since_ms=now.wall_ms),
            now,
        )

    def forget(self, gateway: str) -> None:
        """It is no longer one of those that the roll-out is for."""
        turn = self.turns.pop(gateway, None)
        if turn is not None:
            self.outcomes[turn.outcome] -= 1
            self._failures.discard(gateway)
            self.awaiting_configuration.discard(gateway)
            self._began_s.pop(gateway, None)
            self.unsaved.add(gateway)

    # What time does

    def fail_overdue(self, heard_s: dict[str, float], now: BothClocks) -> None:
        """Those that began, and are silent or stand still. `heard_s`: when each last reported."""
        policy = self.record.rollout.policy
        for gateway, began_s in tuple(self._began_s.items()):
            turn = self.turns[gateway]
            if now.running_s - max(began_s, heard_s.get(gateway, began_s)) > policy.silent_s:
                reason = f"silent for more than {duration(policy.silent_s)} since its turn began"
            elif now.running_s - began_s > policy.silent_s + policy.watch_s:
                reason = f"still {turn.phase} after {duration(policy.silent_s + policy.watch_s)}"
            else:
                continue
            overdue = replace(turn, outcome="failed", reason=reason, since_ms=now.wall_ms, is_overdue=True)
            self._set(gateway, overdue, now)

    def advance(self, gateways: int, now: BothClocks) -> None:
        """Begin the next stage once this one is complete and its pause is over; note the end."""
        record, outcomes, gateways = self.record, self.outcomes, self.included(gateways)
        if record.course == "returning":
            self._finish(is_finished=not outcomes["kept"] + outcomes["under way"], now=now)
        if record.course != "running":
            return
        ended = outcomes["kept"] + outcomes["failed"] + outcomes["returned"]
        self._finish(is_finished=0 < gateways <= ended, now=now)
        if record.stage == len(self.stages) - 1:
            return
        is_complete = outcomes["kept"] >= max(1, stage_size(self.stages[record.stage], gateways))
        if not is_complete or outcomes["under way"]:
            self._pause_ends_s = None
            return
        if self._pause_ends_s is None:
            self._pause_ends_s = now.running_s + record.rollout.policy.pause_s
        if now.running_s >= self._pause_ends_s:
            self._pause_ends_s = None
            stage = record.stage + 1
            while (
                stage < len(self.stages) - 1 and stage_size(self.stages[stage], gateways) <= outcomes["kept"]
            ):
                stage += 1  # 10 % of twenty gateways are fewer than the five before
            self.record = replace(self.record, stage=stage)

    def _finish(self, *, is_finished: bool, now: BothClocks) -> None:
        if is_finished != self.record.is_finished:
            self.record = replace(self.record, is_finished=is_finished, since_ms=now.wall_ms)

    # What people do

    def stop(self, reason: str, now: BothClocks) -> None:
        """No more gateways begin; those under way end their update. Raises `FleetError`."""
        self._expect("running")
        self._set_course("stopped", reason, now)

    def resume(self, now: BothClocks, *, retry: bool) -> None:
        """Failures count from zero again. `retry`: those that failed try once more. Raises `FleetError`."""
        self._expect(*(("stopped", "running") if retry else ("stopped",)))
        self._set_course("running", "", now)
        for gateway, turn in tuple(self.turns.items()):
            if retry and (turn.outcome == "failed" or (turn.awaits_configuration and turn.attempt)):
                again = replace(turn, outcome="open", attempt=turn.attempt + 1, is_overdue=False)
                self._set(gateway, again, now)
            elif turn.outcome == "failed":
                self._set(gateway, replace(turn, is_excused=True), now)

    def go_back(self, reason: str, now: BothClocks) -> None:
        """Gateways return to what they ran before. Raises `FleetError`."""
        self._expect("running", "stopped")
        if not self.record.rollout.policy.may_return:
            raise FleetError(
                f"roll-out {self.record.rollout.number} was signed without a way back for the server: "
                "publish the version of before anew"
            )
        self._set_course("returning", reason, now)

    def _expect(self, *courses: Course) -> None:
        record = self.record
        if record.course not in courses:
            expected = " or ".join(courses)
            raise FleetError(f"roll-out {record.rollout.number} is {record.course}, expected {expected}")

    def _set_course(self, course: Course, reason: str, now: BothClocks) -> None:
        self._pause_ends_s = None
        self.record = replace(
            self.record, course=course, reason=reason, since_ms=now.wall_ms, is_finished=False
        )

    def _set(self, gateway: str, turn: GatewayProgress, now: BothClocks) -> None:
        self.forget(gateway)
        self.turns[gateway] = turn
        self.outcomes[turn.outcome] += 1
        self.unsaved.add(gateway)
        if turn.outcome == "under way":
            self._began_s[gateway] = now.running_s
        if turn.awaits_configuration:
            self.awaiting_configuration.add(gateway)
        if _counts_as_failure(turn):
            self._failures.add(gateway)
            self._stop_at_too_many_failures(now)

    def _stop_at_too_many_failures(self, now: BothClocks) -> None:
        failures, allowed = len(self._failures), self.record.rollout.policy.failures_max
        if failures > allowed and self.record.course == "running":
            last = max(self._failures, key=lambda gateway: (self.turns[gateway].since_ms, gateway))
            count = f" ({failures} failures, {allowed} allowed)" if allowed else ""
            self.stop(f"{last} failed{count}: {self.turns[last].reason}", now)


def _counts_as_failure(turn: GatewayProgress) -> bool:
    return turn.outcome == "failed" and not turn.is_excused
