"""Tracks one roll-out: whose turn it is, when the next stage starts, and when it stops.

No I/O; time is an argument.

A stage ends when enough gateways have *kept* the update. A gateway that fails is replaced by another, so a
roll-out never continues without the number of successes that its stage requires. A gateway that has tried
the update and waits keeps its slot in the stage, so an update without a verdict cannot spread through the
fleet.
"""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from msgspec.structs import replace

from gateway.core.formatting import duration
from gateway.core.shown_state import state_version
from gateway.fleet.errors import FleetError
from gateway.fleet.recipients import awaits_configuration
from gateway.fleet.report import FAILURES, IN_PROGRESS, Update, Wait
from gateway.fleet.rollout import Rollout
from gateway.fleet.server.recalls import is_unfinished
from gateway.fleet.server.storage.rollout_records import GatewayProgress, Outcome, RolloutRecord, StoredState


class ClockReading(NamedTuple):
    """Wall-clock and monotonic time.

    Pauses and timeouts use the latter, so setting the clock does not affect them.
    """

    wall_ms: int
    running_s: float


def stage_size(stage: str, gateways: int) -> int:
    """Return the size of a stage for a roll-out to `gateways` gateways. A percentage is rounded up."""
    if stage == "all":
        return gateways
    if stage.endswith("%"):
        return -(-gateways * int(stage[:-1]) // 100)
    return min(gateways, int(stage))


class RolloutProgress:
    """The state machine of one roll-out.

    `unsaved` holds the gateways whose turns have changed. The caller empties it when it saves them.
    """

    def __init__(self, record: RolloutRecord, turns: dict[str, GatewayProgress], now: ClockReading) -> None:
        self.record = record
        self.turns: Final = turns
        self.unsaved: Final[set[str]] = set()
        self.outcomes: Final = Counter(turn.outcome for turn in turns.values())
        stages = record.rollout.policy.stages
        self.stages: Final = stages if stages[-1:] in {("all",), ("100%",)} else (*stages, "all")
        self._failures: Final = {name for name, turn in turns.items() if _counts_as_failure(turn)}
        self.awaiting_configuration: Final = {name for name in turns if turns[name].awaits_configuration}
        self.slot_owners: Final = {name for name in turns if turns[name].owns_slot}
        # When the current phase began, for each gateway that is updating. The timeouts restart with the
        # server.
        self._phase_started_s: Final = {
            name: now.running_s for name in turns if turns[name].outcome == "under way"
        }
        self._pause_ends_s: float | None = None
        # the server may have exited between saving a failure and the stop
        self._stop_at_too_many_failures(now)

    def outcome(self, gateway: str) -> Outcome:
        """Return a gateway's outcome, which is `open` if it has not started."""
        turn = self.turns.get(gateway)
        return "open" if turn is None else turn.outcome

    def pause_left_s(self, now: ClockReading) -> float | None:
        """Return the seconds left in the pause between two stages, or None if there is no pause now."""
        return None if self._pause_ends_s is None else max(0.0, self._pause_ends_s - now.running_s)

    def filter_included(self, gateways: int) -> int:
        """Return `gateways` minus those that the configuration does not include."""
        return gateways - len(self.awaiting_configuration)

    def apply_extension(self, rollout: Rollout, now: ClockReading) -> None:
        """Switch to an extended version of the configuration. Installers that could not decrypt it retry."""
        if rollout == self.record.rollout:
            return
        self.record = replace(self.record, rollout=rollout)
        for gateway, turn in tuple(self.turns.items()):
            if turn.awaits_configuration and turn.attempt:
                self._set(gateway, replace(turn, attempt=turn.attempt + 1), now)
            elif turn.outcome == "under way":
                self.turns[gateway] = replace(turn, is_outdated=True)
                self.unsaved.add(gateway)

    # Gateway reports

    def record_update(self, gateway: str, update: Update, now: ClockReading, *, is_drifted: bool) -> None:
        """Record the update status that a gateway reports. A status from an earlier attempt is ignored."""
        turn = self.turns.get(gateway)
        if awaits_configuration(update):
            self._await_configuration(gateway, update, now)
            return
        needs_retry = (is_drifted and update.phase == "kept") or update.cause == Wait.LOCAL_CHANGE
        if needs_retry and turn is not None and _is_retry_due(turn, update):
            update, needs_retry = replace(update, phase="ready"), False
        has_started = update.phase in IN_PROGRESS or update.phase in {"kept", "returned", "failed"}
        if turn is None and not (has_started or needs_retry or update.is_tried or update.phase == "refused"):
            return
        attempt = 0 if turn is None else turn.attempt
        outcome = self._outcome_of(update, turn)
        if outcome is None or (outcome != "kept" and has_started and update.attempt < attempt):
            return
        owns_slot = outcome == "open" and self._keeps_slot(turn, update)
        state = (outcome, update.phase, owns_slot, needs_retry)
        is_same = turn is not None and (turn.outcome, turn.phase, turn.owns_slot, turn.needs_retry) == state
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
                owns_slot=owns_slot,
                needs_retry=needs_retry,
                probation_s=update.probation_s,
            ),
            now,
        )

    def _keeps_slot(self, turn: GatewayProgress | None, update: Update) -> bool:
        if self.record.is_recalled:
            return is_unfinished(update)
        is_tried = update.is_tried or update.phase == "retrying"  # earlier agents report only the phase
        return turn is not None and (turn.owns_slot or (is_tried and turn.outcome == "under way"))

    def set_slot(self, gateway: str, now: ClockReading, *, is_held: bool) -> None:
        """Give a slot in the stage to a gateway that has tried the update and waits, or take it away."""
        self._set(gateway, replace(self.turns[gateway], owns_slot=is_held), now)

    def _await_configuration(self, gateway: str, update: Update, now: ClockReading) -> None:
        """Record that the configuration does not include a gateway.

        `update.attempt` is 0 if the agent detected this, and higher if the installer did.
        """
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
        """Return the outcome that a reported update implies, or None if it changes nothing."""
        phase = update.phase
        if phase == "kept" or phase == "returned":
            return phase
        if turn is not None and phase in FAILURES and update.attempt < turn.attempt:
            # The report is about the previous attempt, unless the update was rejected before it reached the
            # installer.
            return "failed" if update.attempt == 0 and turn.outcome == "under way" else None
        if phase in FAILURES:
            return "failed"
        if turn is not None and turn.is_overdue and phase == turn.phase:
            return None
        if phase in IN_PROGRESS:
            return "under way"
        if phase == "ready" and turn is not None and turn.outcome == "under way":
            return "under way" if self.record.state == "running" else "open"  # the permit was lost
        return "open"

    def awaits_permit(self, gateway: str, update: Update) -> bool:
        """Return whether a gateway is waiting for a permit to start."""
        turn = self.turns.get(gateway)
        if turn is None or (awaits_configuration(update) and not update.attempt):
            return update.phase == "ready"
        has_ended = update.phase in FAILURES or update.phase == "kept" or update.cause == Wait.LOCAL_CHANGE
        is_second_try = has_ended and update.attempt < turn.attempt and not turn.needs_retry
        return turn.outcome in {"open", "under way"} and (update.phase == "ready" or is_second_try)

    def has_capacity(self, gateways: int) -> bool:
        """Return whether another gateway may start now, in a roll-out to `gateways` gateways."""
        if self.record.state != "running":
            return False
        if self.record.stage == len(self.stages) - 1:
            return True
        started = self.outcomes["kept"] + self.outcomes["under way"] + len(self.slot_owners)
        return started < stage_size(self.stages[self.record.stage], max(1, self.filter_included(gateways)))

    def start_turn(self, gateway: str, now: ClockReading) -> None:
        """Start a gateway's turn."""
        turn = self.turns.get(gateway)
        attempt = 1 if turn is None else max(1, turn.attempt)
        self._set(
            gateway,
            GatewayProgress(outcome="under way", attempt=attempt, phase="ready", since_ms=now.wall_ms),
            now,
        )

    def discard_turn(self, gateway: str) -> None:
        """Discard a gateway's turn, for example because the roll-out no longer targets it."""
        turn = self.turns.pop(gateway, None)
        if turn is not None:
            self.outcomes[turn.outcome] -= 1
            self._failures.discard(gateway)
            self.awaiting_configuration.discard(gateway)
            self.slot_owners.discard(gateway)
            self._phase_started_s.pop(gateway, None)
            self.unsaved.add(gateway)

    # Timeouts and stages

    def fail_overdue(self, last_report_s: dict[str, float], now: ClockReading) -> None:
        """Fail the updating gateways that have stopped reporting or make no progress.

        `last_report_s` holds the time of each gateway's last report.
        """
        policy = self.record.rollout.policy
        for gateway, began_s in tuple(self._phase_started_s.items()):
            turn = self.turns[gateway]
            phase_s_max = policy.silent_s + max(policy.watch_s, turn.probation_s)
            if now.running_s - max(began_s, last_report_s.get(gateway, began_s)) > policy.silent_s:
                reason = f"no report for more than {duration(policy.silent_s)} since its turn began"
            elif now.running_s - began_s > phase_s_max:
                reason = f"still {turn.phase} after {duration(phase_s_max)}"
            else:
                continue
            overdue = replace(turn, outcome="failed", reason=reason, since_ms=now.wall_ms, is_overdue=True)
            self._set(gateway, overdue, now)

    def advance(self, gateways: int, now: ClockReading) -> None:
        """Start the next stage once the current one is complete and its pause is over, and record when all is
        finished.
        """
        record, outcomes, gateways = self.record, self.outcomes, self.filter_included(gateways)
        if record.state == "returning":
            remaining = outcomes["kept"] + outcomes["under way"] + len(self.slot_owners)
            self._finish(is_finished=not remaining, now=now)
        if record.state != "running":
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
                stage += 1  # skip it: 10 % of twenty gateways is fewer than an earlier stage of five
            self.record = replace(self.record, stage=stage)

    def _finish(self, *, is_finished: bool, now: ClockReading) -> None:
        if is_finished != self.record.is_finished:
            self.record = replace(self.record, is_finished=is_finished, since_ms=now.wall_ms)

    # Operator commands

    def state_version(self) -> str:
        """Return the version of what a resumption overrides: the stop, the failures and the drift."""
        affected = sorted(
            name for name, turn in self.turns.items() if turn.outcome == "failed" or turn.needs_retry
        )
        return state_version(self.record.state, self.record.reason, affected)

    def stop(self, reason: str, now: ClockReading) -> None:
        """Stop starting new gateways. Updates in progress are completed. Raises `FleetError`."""
        self._expect("running")
        self._set_state("stopped", reason, now)

    def resume(self, now: ClockReading, *, retry: bool) -> None:
        """Resume and reset the failure count.

        With `retry`, failed and drifted gateways try again, and those that wait at a change on site.
        Raises `FleetError`.
        """
        self._expect(*(("stopped", "running") if retry else ("stopped",)))
        self._set_state("running", "", now)
        for gateway, turn in tuple(self.turns.items()):
            if retry and turn.needs_retry:
                retried = replace(turn, outcome="open", attempt=max(1, turn.attempt) + 1, needs_retry=False)
                self._set(gateway, replace(retried, owns_slot=turn.owns_slot or turn.outcome == "kept"), now)
            elif retry and (turn.outcome == "failed" or (turn.awaits_configuration and turn.attempt)):
                retried = replace(turn, outcome="open", attempt=turn.attempt + 1, is_overdue=False)
                self._set(gateway, retried, now)
            elif turn.outcome == "failed":
                self._set(gateway, replace(turn, is_excused=True), now)

    def roll_back(self, reason: str, now: ClockReading) -> None:
        """Start rolling the gateways back to their previous version. Raises `FleetError`."""
        self._expect("running", "stopped", "replaced")
        if not self.record.rollout.policy.may_return:
            raise FleetError(
                f"the signed policy of roll-out {self.record.rollout.number} does not allow the server to "
                "roll it back: publish the previous version again"
            )
        if self.record.state == "replaced":
            self.record = replace(self.record, keeps_rollback=True, reason=reason, since_ms=now.wall_ms)
        else:
            self._set_state("returning", reason, now)

    def _expect(self, *states: StoredState) -> None:
        record = self.record
        if record.state not in states:
            expected = " or ".join(states)
            raise FleetError(f"roll-out {record.rollout.number} is {record.state}, expected {expected}")

    def _set_state(self, state: StoredState, reason: str, now: ClockReading) -> None:
        self._pause_ends_s = None
        self.record = replace(
            self.record, state=state, reason=reason, since_ms=now.wall_ms, is_finished=False
        )

    def _set(self, gateway: str, turn: GatewayProgress, now: ClockReading) -> None:
        self.discard_turn(gateway)
        self.turns[gateway] = turn
        self.outcomes[turn.outcome] += 1
        self.unsaved.add(gateway)
        if turn.outcome == "under way":
            self._phase_started_s[gateway] = now.running_s
        if turn.awaits_configuration:
            self.awaiting_configuration.add(gateway)
        if turn.owns_slot:
            self.slot_owners.add(gateway)
        if _counts_as_failure(turn):
            self._failures.add(gateway)
            self._stop_at_too_many_failures(now)

    def _stop_at_too_many_failures(self, now: ClockReading) -> None:
        failures, allowed = len(self._failures), self.record.rollout.policy.failures_max
        if failures > allowed and self.record.state == "running":
            last = max(self._failures, key=lambda gateway: (self.turns[gateway].since_ms, gateway))
            count = f" ({failures} failures, {allowed} allowed)" if allowed else ""
            self.stop(f"{last} failed{count}: {self.turns[last].reason}", now)


def _counts_as_failure(turn: GatewayProgress) -> bool:
    return turn.outcome == "failed" and not turn.is_excused


def _is_retry_due(turn: GatewayProgress, update: Update) -> bool:
    """Return whether an operator has allowed an attempt that the gateway has not started yet."""
    return turn.outcome != "kept" and max(1, update.attempt) < turn.attempt
