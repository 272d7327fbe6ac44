"""The steps of a prepared update. Each is recorded before it runs, and is idempotent.

switch → watch → keep
  ↓        ↓       ↓
     go_back → compare

A job that must wait in `switch` or `go_back` is suspended, so that other slots can be updated.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from gateway.change.evaluation import Outcome, Verdict
from gateway.config.keys.zones import load_zone
from gateway.core.errors import GatewayError
from gateway.fleet.host.record import Job, Step, Version
from gateway.fleet.host.running_gateway import GatewayRequestError
from gateway.fleet.installer.firmware_update import FirmwareUpdate
from gateway.fleet.installer.kind import Pending, Terms, UpdateFailedError, UpdateHandler
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.prerequisites import JOINT_KINDS
from gateway.fleet.installer.probation import POLL_INTERVAL_S, Probation, try_snapshot
from gateway.fleet.installer.progress import Progress
from gateway.fleet.installer.rules import UpdatePostponedError
from gateway.fleet.installer.saved_copies import updated_list
from gateway.fleet.manifest import Kind
from gateway.fleet.reasons import ROLLBACK_FAILED, ROLLING_BACK
from gateway.fleet.report import Phase, Update, Wait
from gateway.fleet.schedule import is_open, waiting_reason
from gateway.fleet.updates.install_request import board_mark


class Steps:
    """Runs the remaining steps of the record's job."""

    def __init__(
        self,
        machine: Machine,
        progress: Progress,
        kinds: Mapping[Kind, UpdateHandler],
        rollback_requested_by: Callable[[Version], str],
    ) -> None:
        """`rollback_requested_by(version)` returns who requested a rollback, or an empty string."""
        self._machine: Final = machine
        self._progress: Final = progress
        self._kinds: Final = kinds
        self._rollback_requested_by: Final = rollback_requested_by
        # The run that was told to reload. It is not recorded, because probation restarts after a power cut.
        self._reloaded_run = ""
        self._has_turn = False

    def finish(self, *, has_turn: bool = False) -> None:
        """Run steps until the job has ended or is suspended.

        A board starts new firmware only with `has_turn`, which means that the agent has just requested that.
        Raises `GatewayError` and `OSError` if the record cannot be written or the rollback cannot be applied.
        """
        self._has_turn = has_turn
        steps: dict[Step, Callable[[Job], None]] = {
            "switch": self._switch,
            "watch": self._watch,
            "keep": self._keep,
            "go_back": self._roll_back,
            "compare": self._compare,
        }
        while (job := self._progress.record.job) is not None:
            try:
                steps[job.step](job)
            except (GatewayError, OSError) as error:
                job = self._progress.record.job
                is_decided = (
                    job is not None and job.step == "keep" and not isinstance(error, UpdateFailedError)
                )
                if job is None or is_decided or job.step in {"go_back", "compare"}:
                    raise
                is_postponed = isinstance(error, UpdatePostponedError)
                self.start_rollback(job, describe_error(error), may_be_outside=is_postponed)

    def start(self, job: Job) -> None:
        """Make a prepared job the current one, unless it was recalled during its preparation."""
        if recalled := self._recalled(job):
            self._end(recalled, "returned", recalled.reason)
        else:
            self._report(job, "installing", f"rolling back: {job.reason}" if job.is_undoing else "", job=job)

    def start_rollback(self, job: Job, reason: str, **fields: Any) -> None:
        """Make rollback the next step, and set further `fields` of the job.

        If the record cannot be written, roll back immediately and re-raise.
        """
        if not job.is_rollback:
            *companions, last = (
                msgspec.structs.replace(
                    part,
                    switch=self._kinds[part.version.installed.kind].keeping_withdrawals(
                        part.switch, fields.get("subjects", ())
                    ),
                )
                for part in job.parts
            )
            job = _replace_job(job, companions=tuple(companions), switch=last.switch)
        job = _replace_job(job, step="go_back", reason=reason, **fields)
        partial = {slot: old for slot, old in self._progress.record.partial.items() if old.order != job.order}
        try:
            self._report(job, "installing", ROLLING_BACK + reason, job=job, partial=partial)
        except (GatewayError, OSError):
            self._advance(job)
            raise

    def suspend(self, job: Job, reason: str, cause: Wait) -> None:
        """Set a job aside until the agent requests it again."""
        job = _replace_job(job, suspended_ms=self._machine.now_ms())
        suspended = {**self._progress.record.suspended, job.version.slot: job}
        if job.has_failed:  # the roll-out must stop now, although the rollback can wait for days
            self._report(job, "failed", f"{job.reason}; {reason}", job=None, suspended=suspended)
        else:
            self._report(job, "waiting", reason, cause, job=None, suspended=suspended)

    def _switch(self, job: Job) -> None:
        is_reload = job.version.installed.kind in JOINT_KINDS and not job.switch.needs_restart
        self._reloaded_run = self._current_run() if is_reload and not job.is_undoing else ""
        if applied := self._apply(job):
            step = "keep" if self._has_own_probation(job) else "watch"
            self._report(job, "watching", job=_replace_job(applied, step=step))

    def _watch(self, job: Job) -> None:
        probation = Probation(self._machine, self._kind_of(job), job)
        verdict = probation.watch(self._reloaded_run, lambda: self._follow_recall(job))
        if verdict is None:
            return
        if not verdict.reason or (job.is_undoing and verdict.may_be_outside):
            self._progress.change(job=_replace_job(job, step="keep"))
        else:
            self.start_rollback(
                job, verdict.reason, may_be_outside=verdict.may_be_outside, subjects=verdict.subjects
            )

    def _keep(self, job: Job) -> None:
        kept_versions, now_ms = dict(self._progress.record.kept), max(0, self._machine.now_ms())
        for part in job.parts:
            version = part.version
            if part.switch.before != part.switch.after:  # otherwise nothing was on probation
                self._kinds[version.installed.kind].keep()
            if job.is_undoing:
                del kept_versions[version.slot]
                kept_versions |= {} if version.previous is None else {version.slot: version.previous}
            else:
                installed = msgspec.structs.replace(version.installed, since_ms=now_ms)
                kept_versions[version.slot] = msgspec.structs.replace(version, installed=installed)
        phase: Phase = "returned" if job.is_undoing else "kept"
        partial = {
            slot: old for slot, old in self._progress.record.partial.items() if slot != job.version.slot
        }
        self._report(job, phase, job.reason, job=None, kept=kept_versions, partial=partial)

    def _roll_back(self, job: Job) -> None:
        try:
            applied = self._apply(job)
        except UpdateFailedError as error:
            if job.is_ordered and job.switch.after.boards and not job.switch.before.target:
                # The order came too late, and there is no earlier image. Reports must list what runs.
                self._progress.change(job=_replace_job(job, step="keep", reason=f"cannot roll back: {error}"))
            else:
                self._end(job, "failed", f"{job.reason}; {ROLLBACK_FAILED}: {error}")
        except UpdatePostponedError as error:
            self.suspend(job, f"{ROLLING_BACK}{error}", error.cause)
        else:
            if applied:
                self._progress.change(job=_replace_job(applied, step="compare"))

    def _compare(self, job: Job) -> None:
        """Check the gateway's health after a rollback and end the job.

        An update is not blamed for an external problem that the previous version has too.
        """
        handler, verdict = self._kind_of(job), Verdict(Outcome.KEEP)
        if job.baseline.run and not self._has_own_probation(job):
            verdict = Probation(self._machine, handler, job).compare()
        if job.is_ordered:
            self._end(job, "returned", job.reason)
        elif job.is_withdrawn:
            if not (job.is_undoing or job.is_repair) and handler.has_left_changes(job.switch, job.order):
                self._progress.change(partial={**self._progress.record.partial, job.version.slot: job})
            self._end(job, "retrying", job.reason, Wait.OTHER)
        elif job.may_be_outside and self._has_own_probation(job):
            self._end(job, "retrying", job.reason, Wait.DEVICE)
        elif not verdict.reason:
            self._end(job, "failed", job.reason)
        elif job.may_be_outside and verdict.may_be_outside:
            self._end(job, "retrying", f"the previous version is no healthier: {verdict.reason}", Wait.DEVICE)
        else:
            self._end(job, "failed", f"{job.reason}; after the rollback: {verdict.reason}")

    def _end(self, job: Job, phase: Phase, reason: str, cause: str = "") -> None:
        if job.is_undoing:
            slots = [part.version.slot for part in job.parts]
            fault = reason if phase == "failed" and job.switch.after.boards else ""
            kept = self._progress.record.kept_after_declining(slots, self._machine.now_ms(), fault)
            self._report(job, "kept", f"cannot roll back: {reason}", job=None, kept=kept)
        else:
            self._report(job, phase, reason, cause, job=None)

    def _apply(self, job: Job) -> Job | None:
        """Apply or reverse the job's switches. Return the job, or None if it was suspended or recalled."""
        ending_run = self._current_run() if job.switch.needs_restart else ""
        while not self._follow_recall(job):
            # read first, so that the agent notices any change that the handler has not seen
            marks = {device: self._board_mark(device) for device in job.switch.after.boards}
            pending = self._advance(job)
            if pending is None:
                copies = updated_list(
                    self._progress.record.saved_copies, job, self._kinds, self._machine.now_ms()
                )
                self._progress.change(saved_copies=copies)
                return _replace_job(job, ending_run=ending_run)
            # without the percentage, which would cause a write for each point
            reason = ROLLING_BACK * job.is_rollback + re.sub(r"[:,]? *\(?\d+ %\)?", "", pending.reason)
            if pending.cause is not None and not (job.is_rollback and pending.cause is Wait.TRANSFER):
                self.suspend(_replace_job(job, board_marks=marks), reason, pending.cause)
                return None
            if pending.is_on_probation:  # the roll-out may be stopped before the next board restarts
                self._has_turn = False
            phase: Phase = "watching" if pending.is_on_probation else "installing"
            self._report(job, phase, reason, probation_s=pending.probation_s)
            self._machine.sleep(POLL_INTERVAL_S)
        return None

    def _advance(self, job: Job) -> Pending | None:
        is_reversed = job.step == "go_back"
        for part in job.parts:
            installed, handler = part.version.installed, self._kinds[part.version.installed.kind]
            terms = Terms(
                order=(job.order or f"{installed.rollout}-{job.attempt}") + "-back" * is_reversed,
                watch_s=0 if job.is_rollback else job.watch_s,
                obstacle=lambda at_ms: self._restart_obstacle(job, at_ms),
                is_rollback=job.is_rollback,
                is_last=part.version is job.version,
            )
            if job.is_withdrawn and isinstance(handler, FirmwareUpdate):  # no other kind is ever suspended
                pending = handler.cancel(installed.name, part.switch)
            else:
                pending = handler.apply(
                    installed.name, part.switch.reversed() if is_reversed else part.switch, terms
                )
            if pending is not None:
                return pending
        return None

    def _restart_obstacle(self, job: Job, at_ms: int) -> Pending | None:
        if job.is_rollback:
            return None
        if self._recalled(job):
            return Pending("its rollback was requested")
        # the start time was checked when the job was prepared
        policy, zone = msgspec.structs.replace(job.version.policy, not_before_ms=0), load_zone(job.time_zone)
        if not job.is_waived and not is_open(policy, at_ms, zone):
            return Pending(waiting_reason(policy, at_ms, zone), Wait.WINDOW)
        return None if self._has_turn else Pending("the restart waits for the gateway's turn", Wait.SCHEDULE)

    def _recalled(self, job: Job) -> Job | None:
        """Return the job with the reason for its rollback if that was requested, or else None."""
        for part in () if job.is_rollback else job.parts:
            if by := self._rollback_requested_by(part.version):
                number = part.version.installed.rollout
                return _replace_job(job, reason=f"requested by {by}", is_ordered=True, recalled=number)
        return None

    def _follow_recall(self, job: Job) -> bool:
        """Start the job's rollback if that was requested, and return whether it was."""
        if recalled := self._recalled(job):
            self.start_rollback(recalled, recalled.reason)
        return recalled is not None

    def _current_run(self) -> str:
        snapshot, _ = try_snapshot(self._machine)
        return "" if snapshot is None else snapshot.run

    def _board_mark(self, device: str) -> str:
        try:
            return board_mark(self._machine.gateway.firmware(device))
        except GatewayRequestError:
            return board_mark(None)

    def _has_own_probation(self, job: Job) -> bool:
        """Return whether drivers run the job's probation. Those that report no image hashes do not."""
        after = job.switch.after
        return self._kind_of(job).has_own_probation and after.boards.keys() <= after.images.keys()

    def _kind_of(self, job: Job) -> UpdateHandler:
        return self._kinds[job.version.installed.kind]

    def _report(
        self,
        about: Job,
        phase: Phase,
        reason: str = "",
        cause: str = "",
        *,
        probation_s: int = 0,
        **fields: Any,
    ) -> None:
        updates = {}
        for part in about.parts:
            number = part.version.installed.rollout
            update = Update(
                rollout=number,
                attempt=part.attempt,
                phase=phase,
                reason=reason,
                cause=str(cause),
                probation_s=probation_s,
            )
            if phase == "returned" and about.recalled not in {0, number}:
                text = f"it needs roll-out {about.recalled}, which was rolled back"
                update = msgspec.structs.replace(
                    update, phase="retrying", reason=text, cause=Wait.PREREQUISITE
                )
            if part.switch.access and phase in {"failed", "retrying", "returned"}:
                update = msgspec.structs.replace(update, reason=f"{update.reason}; {part.switch.access}")
            updates[part.version.slot] = update
        suspended = {
            slot: job for slot, job in self._progress.record.suspended.items() if slot not in updates
        }
        self._progress.report(updates, **{"request": None, "suspended": suspended, **fields})


def describe_error(error: Exception) -> str:
    """Return a human-readable message for an exception."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return str(error)


def _replace_job(job: Job, **fields: Any) -> Job:
    return msgspec.structs.replace(job, **fields)
