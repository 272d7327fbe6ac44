"""The state machine of a board's firmware update, without I/O.

uploading ⇄ staged ⇄ starting → probation → confirmed
    ↓          ↓         ↓           ↓
     cancelling or reverting → cancelled, reverted or failed

The caller observes the board, calls `decide`, stores `job` if it has changed, and executes the action.
Each decision follows from the job and the board's slots, so the update can be interrupted at any point.
"""

from __future__ import annotations

import enum
import math
from typing import Any, Final

import msgspec

from firmware_bridge.images import Slot
from gateway.core.contracts.firmware import GO_AHEAD_S, FirmwareState, FirmwareStep, FirmwareWait

BOOT_TIMEOUT_S: Final = 180.0  # time for the bootloader to copy images and for the system to boot
UNRESPONSIVE_S: Final = 30.0  # how long an image on probation may be unresponsive
BAD_TAGS_S: Final = 60.0  # how long a tag may be bad during probation
_BAD_TAGS_AT_END_S: Final = 5.0  # a single bad reading at the end of probation does not revert the image
_RESET_DELAY_S: Final = 10.0  # a board may still respond for this long after it has accepted a reset
_TRIES: Final = 3  # of an action that the board rejects or ignores
_RETRY_S: Final = 60.0  # the pause after those tries, if the update cannot end without the action


class Action(enum.Enum):
    """The next operation on the board. The values are used in messages."""

    WAIT = "wait"
    STORE = "store the job"  # and decide again, because storing takes time
    UPLOAD = "accept the image"
    MARK = "mark the image as pending"
    RESET = "restart"
    CONFIRM = "confirm the image"
    ERASE = "erase the image"


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """The latest update of a board. This is a stored format."""

    step: FirmwareStep = FirmwareStep.UPLOADING
    version: str = ""
    image_hash: str = ""  # in hex
    order: str = ""  # the id of the fleet's order; with one, the restart needs a go-ahead
    probation_s: float = 0
    checks_tags: bool = True
    previous_hash: str = ""  # the image that ran when the update began
    good_tags: frozenset[str] = frozenset()  # the addresses that were good before the restart
    may_be_pending: bool = False
    was_pending: bool = False  # while starting: the board has listed the image as pending
    is_cancelled: bool = False
    reason: str = ""  # why the update is being undone, or how it ended


NO_JOB: Final = Job(step=FirmwareStep.IDLE)


class Observation(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a board and of its restart condition."""

    active: Slot | None = None  # None if the slots cannot be read
    other: Slot | None = None
    error: str = "the board has not responded yet"  # why `active` is None
    unmet: str = ""  # why `when` forbids a restart
    good_tags: frozenset[str] = frozenset()  # only before the restart
    problem: str = ""  # on probation: why the image is not healthy
    bad_tags: str = ""  # on probation: describes those of `Job.good_tags` that are bad
    is_deadline_near: bool = False  # on probation: the board is about to revert the image itself


class UpdateMachine:
    """Decides the steps of one board's updates. Times are monotonic."""

    _watched_since_s: float
    _bad_since_s: float

    def __init__(self, job: Job, now_s: float) -> None:
        self.seen = Observation()
        self.start(job, now_s)

    def start(self, job: Job, now_s: float) -> None:
        """Replace the job with a new or a stored one. A stored probation starts over."""
        self.job = job
        self._go_ahead_until_s = -math.inf
        self._reset_s = -math.inf
        self._begin_step(now_s)

    def go_ahead(self, order: str, valid_s: float, now_s: float) -> None:
        """Permit the restart, if the update with this order id waits for nothing else."""
        if order == self.job.order and self._wait is FirmwareWait.GO_AHEAD:
            self._go_ahead_until_s = now_s + min(valid_s, GO_AHEAD_S)

    def cancel(self, order: str, by: str, now_s: float) -> None:
        """Cancel the update with this order id. Without an id, cancel any update or clear its failure."""
        job = self.job
        if order not in {"", job.order} or job.step in {FirmwareStep.CANCELLING, FirmwareStep.REVERTING}:
            return
        if job.step.is_busy:
            self._enter(FirmwareStep.CANCELLING, now_s, is_cancelled=True, reason=f"cancelled by {by}")
        elif not order and self.state().fault:
            self._change(step=FirmwareStep.CANCELLED, is_cancelled=True)

    def abandon(self, reason: str, now_s: float) -> None:
        """Fail the update, unless the start of its image has been requested."""
        is_early = self.job.step in {FirmwareStep.UPLOADING, FirmwareStep.STAGED, FirmwareStep.STARTING}
        if is_early and Action.RESET not in self._tries:
            self._fail(reason, now_s)

    def record_try(self, action: Action, now_s: float, rejection: str = "") -> None:
        """Record that the board has received an action. The next observation shows its effect."""
        self._tries[action] = (self._tries.get(action, (0,))[0] + 1, now_s, rejection)
        if action is Action.RESET and not rejection:
            self._reset_s = now_s

    def decide(self, seen: Observation, now_s: float) -> Action:
        """Return the next action. Whenever this changes `job`, the action is `STORE`."""
        self.seen, self._wait, step = seen, FirmwareWait.NONE, self.job.step
        if seen.unmet or seen.active is None:
            self._go_ahead_until_s = -math.inf
        if not step.is_busy:
            return Action.WAIT
        if seen.active is None:
            return self._without_board(now_s)
        self._responded_s = now_s
        if step in {FirmwareStep.CANCELLING, FirmwareStep.REVERTING}:
            return self._undo(seen.active, now_s)
        if step is FirmwareStep.PROBATION:
            return self._watch(seen.active, now_s)
        if self._is_new(seen.active):
            self._reset_s = -math.inf
            if seen.active.is_confirmed and not self.job.may_be_pending:
                return self._enter(FirmwareStep.CONFIRMED, now_s)
            return self._enter(FirmwareStep.PROBATION, now_s, may_be_pending=True)
        if step is FirmwareStep.STARTING:
            return self._restart(seen.active, now_s)
        return self._stage(seen.active, now_s)

    def state(self) -> FirmwareState:
        """Return the status as of the last decision."""
        job, active, progress = self.job, self.seen.active, self._progress()
        has_failed = job.step in {FirmwareStep.REVERTING, FirmwareStep.REVERTED, FirmwareStep.FAILED}
        return FirmwareState(
            version="" if active is None else active.version,
            image_hash="" if active is None else active.hash.hex(),
            is_busy=job.step.is_busy,
            progress=progress,
            fault=progress if has_failed and not job.is_cancelled else "",
            order=job.order,
            step=job.step,
            wait=self._wait,
            attention=self._attention(),
            probation_s=job.probation_s,
        )

    # Steps

    def _stage(self, active: Slot, now_s: float) -> Action:
        job, other = self.job, self.seen.other
        is_pending = other is not None and other.is_pending
        if not job.previous_hash or job.may_be_pending != self._is_new_pending:
            previous = job.previous_hash or active.hash.hex() or "unknown"
            return self._change(previous_hash=previous, may_be_pending=self._is_new_pending)
        if not job.order and active.hash and active.hash.hex() != job.previous_hash:
            return self._fail(f"the board has changed to version {active.version} during the update", now_s)
        if not active.is_confirmed:
            reason = f"version {active.version} is on probation: confirm it or restart the board first"
            return self._wait_for(FirmwareWait.BOARD, reason) if job.order else self._fail(reason, now_s)
        if is_pending and self._may_retry(Action.ERASE, now_s):
            return Action.ERASE
        step = FirmwareStep.STAGED if self._is_new(other) else FirmwareStep.UPLOADING
        if job.step is not step:
            return self._enter(step, now_s)
        if step is FirmwareStep.UPLOADING:
            action = Action.ERASE if is_pending else Action.UPLOAD
            return self._fail(failure, now_s) if (failure := self._failure(action)) else action
        if not self._may_start(now_s):
            return Action.WAIT
        tags = self.seen.good_tags if job.checks_tags else frozenset()
        return self._enter(
            FirmwareStep.STARTING, now_s, may_be_pending=True, was_pending=False, good_tags=tags
        )

    def _restart(self, active: Slot, now_s: float) -> Action:
        is_pending = self._is_new_pending
        if self.job.was_pending and not is_pending:
            reason = f"the new image did not start: version {active.version} is running again"
            return self._enter(FirmwareStep.REVERTED, now_s, reason=reason)
        if is_pending and not self.job.was_pending:
            return self._change(was_pending=True)
        if now_s < self._reset_s + _RESET_DELAY_S:
            return Action.WAIT
        action = Action.RESET if is_pending else Action.MARK
        if failure := self._failure(action):
            return self._fail(failure, now_s)
        if Action.MARK in self._tries and not self._is_new(self.seen.other):  # retries would wear the flash
            return self._fail("the board discarded the image instead of marking it as pending", now_s)
        if not self._is_new(self.seen.other) or not self._may_start(now_s):
            return self._enter(FirmwareStep.STAGED, now_s)
        return action

    def _watch(self, active: Slot, now_s: float) -> Action:
        job, seen = self.job, self.seen
        if not self._is_new(active):
            reason = f"version {job.version} failed: version {active.version} is running again"
            return self._enter(FirmwareStep.REVERTED, now_s, reason=reason)
        if active.is_confirmed and Action.CONFIRM in self._tries:
            return self._enter(FirmwareStep.CONFIRMED, now_s)
        self._watched_since_s = min(self._watched_since_s, now_s)
        self._bad_since_s = min(self._bad_since_s, now_s) if seen.bad_tags else math.inf
        is_over = seen.is_deadline_near or now_s >= self._watched_since_s + job.probation_s
        grace_s = 0 if seen.is_deadline_near else _BAD_TAGS_AT_END_S if is_over else BAD_TAGS_S
        bad_tags = seen.bad_tags if now_s >= self._bad_since_s + grace_s else ""
        if problem := seen.problem or bad_tags or self._failure(Action.CONFIRM):
            return self._enter(FirmwareStep.REVERTING, now_s, reason=problem)
        return Action.CONFIRM if is_over and not seen.bad_tags else Action.WAIT

    def _undo(self, active: Slot, now_s: float) -> Action:
        job = self.job
        if self._is_new(active):
            return self._revert(active, now_s)
        if self._is_new_pending:
            if self._may_retry(Action.ERASE, now_s):
                return Action.ERASE
            return self._wait_for(FirmwareWait.BOARD, self._failure(Action.ERASE))
        if job.step is FirmwareStep.CANCELLING:
            is_erasable = self._is_new(self.seen.other) and active.is_confirmed
            return Action.ERASE if is_erasable and Action.ERASE not in self._tries else self._end(now_s)
        if job.is_cancelled:
            return self._end(now_s)
        reason = f"version {job.version} was not healthy, version {active.version} is running again"
        return self._enter(FirmwareStep.REVERTED, now_s, reason=f"{reason}: {job.reason}")

    def _revert(self, active: Slot, now_s: float) -> Action:
        job = self.job
        if active.is_confirmed and job.is_cancelled:  # the cancellation came too late
            return self._enter(FirmwareStep.CONFIRMED, now_s)
        if active.is_confirmed:
            reason = f"version {job.version} was not healthy, but the board kept it: {job.reason}"
            return self._enter(FirmwareStep.FAILED, now_s, reason=reason)
        if job.step is not FirmwareStep.REVERTING:
            return self._enter(FirmwareStep.REVERTING, now_s, may_be_pending=True)
        if now_s < self._reset_s + _RESET_DELAY_S:
            return Action.WAIT
        if self.seen.unmet:
            return self._wait_for(FirmwareWait.CONDITION, self.seen.unmet)
        if failure := self._failure(Action.RESET):
            return self._wait_for(FirmwareWait.BOARD, f"{failure}; restart it manually")
        return Action.RESET

    def _without_board(self, now_s: float) -> Action:
        job, silent_s = self.job, now_s - self._responded_s
        if job.step is FirmwareStep.CANCELLING and not job.may_be_pending:
            return self._end(now_s)
        if job.step is FirmwareStep.PROBATION:
            if silent_s <= UNRESPONSIVE_S:
                return Action.WAIT
            return self._enter(FirmwareStep.REVERTING, now_s, reason="it stopped responding")
        if job.step is FirmwareStep.STARTING and job.was_pending and silent_s >= BOOT_TIMEOUT_S:
            reason = f"the board did not respond within {BOOT_TIMEOUT_S:g} s of its restart"
            return self._enter(FirmwareStep.REVERTING, now_s, reason=reason)
        if now_s < self._reset_s + BOOT_TIMEOUT_S:
            return Action.WAIT
        hint = "; its next restart restores the previous image" if job.step is FirmwareStep.REVERTING else ""
        return self._wait_for(FirmwareWait.BOARD, self.seen.error + hint)

    def _may_start(self, now_s: float) -> bool:
        """Return whether the new image may start now. If not, record what the update waits for."""
        if self.seen.unmet:
            self._wait_for(FirmwareWait.CONDITION, self.seen.unmet)
        elif self.job.order and now_s >= self._go_ahead_until_s:
            self._wait_for(FirmwareWait.GO_AHEAD, "the fleet has not permitted it yet")
        return self._wait is FirmwareWait.NONE

    # Transitions

    def _fail(self, reason: str, now_s: float) -> Action:
        return self._enter(FirmwareStep.CANCELLING, now_s, reason=reason)

    def _end(self, now_s: float) -> Action:
        job = self.job
        if job.is_cancelled:
            return self._enter(FirmwareStep.CANCELLED, now_s, reason=f"version {job.version} {job.reason}")
        return self._enter(FirmwareStep.FAILED, now_s)

    def _enter(self, step: FirmwareStep, now_s: float, **fields: Any) -> Action:
        self._begin_step(now_s)
        return self._change(step=step, **fields)

    def _begin_step(self, now_s: float) -> None:
        self._wait, self._wait_reason = FirmwareWait.NONE, ""
        self._responded_s = now_s
        self._watched_since_s = math.inf
        self._bad_since_s = math.inf
        self._tries: dict[Action, tuple[int, float, str]] = {}  # count, time of the last, its rejection

    def _change(self, **fields: Any) -> Action:
        self.job = msgspec.structs.replace(self.job, **fields)
        return Action.STORE

    def _wait_for(self, cause: FirmwareWait, reason: str) -> Action:
        self._wait, self._wait_reason = cause, reason
        return Action.WAIT

    # Queries

    def _is_new(self, slot: Slot | None) -> bool:
        return slot is not None and slot.hash.hex() == self.job.image_hash

    @property
    def _is_new_pending(self) -> bool:
        other = self.seen.other
        return other is not None and other.is_pending and self._is_new(other)

    def _failure(self, action: Action) -> str:
        """Return why an action has failed, or an empty string if it has tries left."""
        count, _, rejection = self._tries.get(action, (0, 0.0, ""))
        return "" if count < _TRIES else rejection or f"the board did not {action.value}"

    def _may_retry(self, action: Action, now_s: float) -> bool:
        return not self._failure(action) or now_s >= self._tries[action][1] + _RETRY_S

    def _progress(self) -> str:
        job, active = self.job, self.seen.active
        waiting = "waiting for the board" if self._wait is FirmwareWait.BOARD else "waiting to restart"
        waiting = f"{waiting}: {self._wait_reason}" if self._wait else ""
        if job.step in {FirmwareStep.CANCELLING, FirmwareStep.REVERTING}:
            undoing = f"version {job.version} is being rolled back: {job.reason}"
            return f"{undoing}; {waiting}" if waiting else undoing
        if job.step is FirmwareStep.IDLE and active is not None and not active.is_confirmed:
            return f"version {active.version} is on probation, installed by another tool"
        texts = {
            FirmwareStep.IDLE: "no update",
            FirmwareStep.UPLOADING: f"starting update to version {job.version}",
            FirmwareStep.STAGED: f"version {job.version} is waiting for a restart of the board",
            FirmwareStep.STARTING: f"version {job.version} is starting",
            FirmwareStep.PROBATION: f"version {job.version} is on probation",
            FirmwareStep.CONFIRMED: f"version {job.version} confirmed",
        }
        return waiting or texts.get(job.step, job.reason)

    def _attention(self) -> str:
        job, other = self.job, self.seen.other
        if other is not None and other.is_pending and (not job.step.is_busy or self._failure(Action.ERASE)):
            remedy = self._failure(Action.ERASE) or "erase it with `gateway probe rtos`, or write its version"
            return f"version {other.version} is pending and starts at the board's next restart: {remedy}"
        is_undoing = job.step in {FirmwareStep.CANCELLING, FirmwareStep.REVERTING}
        return self._progress() if is_undoing and self._wait else ""
