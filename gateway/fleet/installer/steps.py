"""The steps of a prepared update. Each is recorded before it runs, and is idempotent.

switch → watch → keep
  ↓        ↓       ↓
     go_back → compare
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from gateway.change.evaluation import ChangeEvaluation, Outcome, Verdict, health_timeout_for
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.core.errors import GatewayError
from gateway.fleet.install_request import ROLLING_BACK
from gateway.fleet.installer.kind import UpdateFailedError, UpdateHandler
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.progress import Progress
from gateway.fleet.installer.record import Job, Step, Switch
from gateway.fleet.installer.running_gateway import GatewayRequestError
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Phase

POLL_INTERVAL_S: Final = 1.0  # minimum interval between snapshots of the gateway
POLL_TIME_FRACTION: Final = 0.05  # maximum fraction of time spent on snapshots, which are slow with many tags
POLL_INTERVAL_S_MAX: Final = 10.0
_RELOADED_KINDS: Final = ("configuration", "maps")


class Steps:
    """Runs the remaining steps of the record's job."""

    def __init__(
        self,
        machine: Machine,
        progress: Progress,
        kinds: Mapping[Kind, UpdateHandler],
        order_to_go_back: Callable[[Job], str],
    ) -> None:
        """Create the runner. `order_to_go_back(job)` returns who requested a rollback, or an empty string."""
        self._machine: Final = machine
        self._progress: Final = progress
        self._kinds: Final = kinds
        self._rollback_requested_by: Final = order_to_go_back
        # The run that was told to reload. It is not recorded, because probation restarts after a power cut.
        self._reloaded_run = ""

    def finish(self) -> None:
        """Run steps until the job has ended.

        Raises `GatewayError` and `OSError` if the record cannot be written or the rollback cannot be applied.
        """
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
                self.start_rollback(job, describe_error(error))

    def start_rollback(
        self, job: Job, reason: str, *, is_ordered: bool = False, may_be_outside: bool = False
    ) -> None:
        """Make rollback the next step.

        If the record cannot be written, roll back immediately and re-raise.
        """
        job = _replace_job(
            job, step="go_back", reason=reason, is_ordered=is_ordered, may_be_outside=may_be_outside
        )
        try:
            self._report_phase(job, "installing", ROLLING_BACK + reason, job=job)
        except (GatewayError, OSError):
            self._apply(job, job.switch.reversed())
            raise

    def _switch(self, job: Job) -> None:
        is_reload = job.version.installed.kind in _RELOADED_KINDS and not job.switch.needs_restart
        snapshot, _ = self._snapshot() if is_reload and not job.is_undoing else (None, "")
        self._reloaded_run = "" if snapshot is None else snapshot.run
        ending_run = self._apply(job, job.switch)
        self._report_phase(job, "watching", job=_replace_job(job, step="watch", ending_run=ending_run))

    def _watch(self, job: Job) -> None:
        watch_s = 0 if job.is_undoing else job.version.policy.watch_s
        verdict = self._evaluate_health(job, job.switch, watch_s, run=self._reloaded_run)
        if verdict is None:
            self.start_rollback(job, f"requested by {self._rollback_requested_by(job)}", is_ordered=True)
        elif not verdict.reason or (job.is_undoing and verdict.may_be_outside):
            self._progress.change(job=_replace_job(job, step="keep"))
        else:
            self.start_rollback(job, verdict.reason, may_be_outside=verdict.may_be_outside)

    def _keep(self, job: Job) -> None:
        if job.switch.before != job.switch.after:  # otherwise nothing was on probation
            self._kind_of(job).keep()
        version, kept_versions = job.version, dict(self._progress.record.kept)
        if job.is_undoing:
            del kept_versions[version.slot]
            kept_versions |= {} if version.previous is None else {version.slot: version.previous}
            self._report_phase(job, "returned", job.reason, job=None, kept=kept_versions)
        else:
            installed = msgspec.structs.replace(version.installed, since_ms=max(0, self._machine.now_ms()))
            kept_versions[version.slot] = msgspec.structs.replace(version, installed=installed)
            self._report_phase(job, "kept", job=None, kept=kept_versions)

    def _roll_back(self, job: Job) -> None:
        try:
            ending_run = self._apply(job, job.switch.reversed())
        except UpdateFailedError as error:
            self._end(job, "failed", f"{job.reason}; the rollback failed too: {error}")
        else:
            self._progress.change(job=_replace_job(job, step="compare", ending_run=ending_run))

    def _compare(self, job: Job) -> None:
        """Check the gateway's health after a rollback and end the job.

        An update is not blamed for an external problem that the previous version has too.
        """
        verdict = (
            self._evaluate_health(job, job.switch.reversed(), 0)
            if job.baseline.run
            else Verdict(Outcome.KEEP)
        )
        assert verdict is not None  # a rollback cannot be requested during this step
        if job.is_ordered:
            self._end(job, "returned", job.reason)
        elif not verdict.reason:
            self._end(job, "failed", job.reason)
        elif job.may_be_outside and verdict.may_be_outside:
            self._end(job, "retrying", f"the previous version is no healthier: {verdict.reason}")
        else:
            self._end(job, "failed", f"{job.reason}; after the rollback: {verdict.reason}")

    def _end(self, job: Job, phase: Phase, reason: str) -> None:
        if job.is_undoing:
            phase, reason = "kept", f"cannot roll back: {reason}"
        self._report_phase(job, phase, reason, job=None)

    def _apply(self, job: Job, switch: Switch) -> str:
        """Apply a switch, and return the id of the gateway run that a restart will end, or an
        empty string.
        """
        last_reported = ""

        def on_progress(text: str) -> None:
            nonlocal last_reported
            # avoid a write for each percentage point
            if (stable_text := re.sub(r"\d+ %", "", text)) != last_reported:
                last_reported = stable_text
                self._report_phase(job, "installing", text)

        snapshot, _ = self._snapshot() if switch.needs_restart else (None, "")
        self._kind_of(job).apply(job.version.installed.name, switch, on_progress)
        return "" if snapshot is None else snapshot.run

    def _evaluate_health(
        self, job: Job, switch: Switch, healthy_s: float, *, run: str = ""
    ) -> Verdict | None:
        """Monitor the gateway with `switch.after` and return the verdict, or None if a rollback
        is requested.
        """
        machine, timeout_s = self._machine, health_timeout_for(job.version.policy.watch_s)
        probation = ChangeEvaluation(
            job.baseline, healthy_s=healthy_s, patience_s=timeout_s, now_s=machine.monotonic_s(), run=run
        )
        while not (job.step == "watch" and not job.is_undoing and self._rollback_requested_by(job)):
            started_s = machine.monotonic_s()
            snapshot, not_running_reason = self._snapshot(Probing.MISSING)
            took_s = machine.monotonic_s() - started_s if snapshot is not None else 0
            if snapshot is not None and snapshot.run == job.ending_run:
                snapshot, not_running_reason = None, "the gateway did not restart"
            try:
                not_running_reason = (
                    self._kind_of(job).not_running_reason(switch, snapshot) or not_running_reason
                )
            except UpdateFailedError as error:
                return Verdict(Outcome.ROLL_BACK, (str(error),))
            verdict = probation.evaluate(
                machine.monotonic_s(), None if not_running_reason else snapshot, not_running_reason
            )
            if verdict.outcome is not Outcome.WAITING:
                return verdict
            machine.sleep(min(max(POLL_INTERVAL_S, took_s / POLL_TIME_FRACTION), POLL_INTERVAL_S_MAX))
        return None

    def _snapshot(self, probing: Probing = Probing.NONE) -> tuple[GatewaySnapshot | None, str]:
        try:
            return self._machine.gateway.snapshot(probing), ""
        except GatewayRequestError as error:
            return None, str(error)

    def _kind_of(self, job: Job) -> UpdateHandler:
        return self._kinds[job.version.installed.kind]

    def _report_phase(self, about: Job, phase: Phase, reason: str = "", **fields: Any) -> None:
        version = about.version
        self._progress.report_phase(
            version.slot, version.installed.rollout, about.attempt, phase, reason, **fields
        )


def describe_error(error: Exception) -> str:
    """Return a human-readable message for an exception."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return str(error)


def _replace_job(job: Job, **fields: Any) -> Job:
    return msgspec.structs.replace(job, **fields)
