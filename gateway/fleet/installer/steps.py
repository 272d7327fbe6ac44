"""The steps of an update that is prepared. Each is in the record before it is done, and can be done twice.

switch → watch → keep
   ↓       ↓      ↓
        go_back → compare
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.change.trial import Outcome, Trial, Verdict, patience_for
from gateway.core.errors import GatewayError
from gateway.fleet.install_request import ROLLING_BACK
from gateway.fleet.installer.kind import KindOfUpdate, UpdateFailed
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.progress import Progress
from gateway.fleet.installer.record import Job, Step, Switch
from gateway.fleet.installer.running_gateway import NoAnswer
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Phase

LOOK_S: Final = 1.0  # between two looks at the gateway
LOOKING_SHARE: Final = 0.05  # of the time at most, for a gateway with many tags
LOOK_S_MAX: Final = 10.0


class Steps:
    """Brings the record's job to its end."""

    def __init__(
        self,
        machine: Machine,
        progress: Progress,
        kinds: Mapping[Kind, KindOfUpdate],
        order_to_go_back: Callable[[Job], str],
    ) -> None:
        """`order_to_go_back(job)`: who has said that it is to go back; empty if nobody has."""
        self._machine: Final = machine
        self._progress: Final = progress
        self._kinds: Final = kinds
        self._order_to_go_back: Final = order_to_go_back

    def finish(self) -> None:
        """Raises `GatewayError` and `OSError` where the record or the way back cannot be written."""
        steps: dict[Step, Callable[[Job], None]] = {
            "switch": self._switch,
            "watch": self._watch,
            "keep": self._keep,
            "go_back": self._go_back,
            "compare": self._compare,
        }
        while (job := self._progress.record.job) is not None:
            try:
                steps[job.step](job)
            except (GatewayError, OSError) as error:
                job = self._progress.record.job
                is_decided = job is not None and job.step == "keep" and not isinstance(error, UpdateFailed)
                if job is None or is_decided or job.step in {"go_back", "compare"}:
                    raise
                self.give_up(job, said(error))

    def give_up(
        self, job: Job, reason: str, *, is_ordered: bool = False, may_be_outside: bool = False
    ) -> None:
        """The next step is to go back. On a disk that takes no record, the gateway goes back all the same."""
        job = _changed(
            job, step="go_back", reason=reason, is_ordered=is_ordered, may_be_outside=may_be_outside
        )
        try:
            self._tell(job, "installing", ROLLING_BACK + reason, job=job)
        except (GatewayError, OSError):
            self._apply(job, job.switch.reversed())
            raise

    def _switch(self, job: Job) -> None:
        ending_run = self._apply(job, job.switch)
        self._tell(job, "watching", job=_changed(job, step="watch", ending_run=ending_run))

    def _watch(self, job: Job) -> None:
        watch_s = 0 if job.is_undoing else job.version.policy.watch_s
        verdict = self._judge(job, job.switch, watch_s)
        if verdict is None:
            self.give_up(job, f"{self._order_to_go_back(job)} said so", is_ordered=True)
        elif not verdict.fault or (job.is_undoing and verdict.may_be_outside):
            self._progress.change(job=_changed(job, step="keep"))
        else:
            self.give_up(job, verdict.fault, may_be_outside=verdict.may_be_outside)

    def _keep(self, job: Job) -> None:
        if job.switch.before != job.switch.after:  # otherwise nothing was on trial
            self._kind_of(job).keep()
        version, kept = job.version, dict(self._progress.record.kept)
        if job.is_undoing:
            del kept[version.slot]
            kept |= {} if version.previous is None else {version.slot: version.previous}
            self._tell(job, "returned", job.reason, job=None, kept=kept)
        else:
            installed = msgspec.structs.replace(version.installed, since_ms=max(0, self._machine.now_ms()))
            kept[version.slot] = msgspec.structs.replace(version, installed=installed)
            self._tell(job, "kept", job=None, kept=kept)

    def _go_back(self, job: Job) -> None:
        try:
            ending_run = self._apply(job, job.switch.reversed())
        except UpdateFailed as error:
            self._end(job, "failed", f"{job.reason}; the way back failed too: {error}")
        else:
            self._progress.change(job=_changed(job, step="compare", ending_run=ending_run))

    def _compare(self, job: Job) -> None:
        """An update is not to blame for what the version of before cannot do either."""
        verdict = self._judge(job, job.switch.reversed(), 0) if job.baseline.run else Verdict(Outcome.KEEP)
        assert verdict is not None  # nobody can order it back now
        if job.is_ordered:
            self._end(job, "returned", job.reason)
        elif not verdict.fault:
            self._end(job, "failed", job.reason)
        elif job.may_be_outside and verdict.may_be_outside:
            self._end(job, "retrying", f"the version of before is no healthier: {verdict.fault}")
        else:
            self._end(job, "failed", f"{job.reason}; after going back: {verdict.fault}")

    def _end(self, job: Job, phase: Phase, reason: str) -> None:
        if job.is_undoing:
            phase, reason = "kept", f"it cannot go back: {reason}"
        self._tell(job, phase, reason, job=None)

    def _apply(self, job: Job, switch: Switch) -> str:
        """Returns the run of the gateway that is to end for it, if one is."""
        told = ""

        def tell(text: str) -> None:
            nonlocal told
            if (words := re.sub(r"\d+ %", "", text)) != told:  # no write for each per cent
                told = words
                self._tell(job, "installing", text)

        look, _ = self._look() if switch.needs_restart else (None, "")
        self._kind_of(job).apply(job.version.installed.name, switch, tell)
        return "" if look is None else look.run

    def _judge(self, job: Job, switch: Switch, healthy_s: float) -> Verdict | None:
        """Of `switch.after`. None where somebody orders the update back."""
        machine, patience_s = self._machine, patience_for(job.version.policy.watch_s)
        trial = Trial(job.baseline, healthy_s=healthy_s, patience_s=patience_s, now_s=machine.running_s())
        while not (job.step == "watch" and not job.is_undoing and self._order_to_go_back(job)):
            began_s = machine.running_s()
            look, absence = self._look(Probing.MISSING)
            took_s = machine.running_s() - began_s if look is not None else 0
            if look is not None and look.run == job.ending_run:
                look, absence = None, "the gateway did not start anew"
            try:
                absence = self._kind_of(job).absence(switch, look) or absence
            except UpdateFailed as error:
                return Verdict(Outcome.ROLL_BACK, (str(error),))
            verdict = trial.see(machine.running_s(), None if absence else look, absence)
            if verdict.outcome is not Outcome.WAITING:
                return verdict
            machine.sleep(min(max(LOOK_S, took_s / LOOKING_SHARE), LOOK_S_MAX))
        return None

    def _look(self, probing: Probing = Probing.NONE) -> tuple[GatewaySnapshot | None, str]:
        try:
            return self._machine.gateway.look(probing), ""
        except NoAnswer as error:
            return None, str(error)

    def _kind_of(self, job: Job) -> KindOfUpdate:
        return self._kinds[job.version.installed.kind]

    def _tell(self, about: Job, phase: Phase, reason: str = "", **fields: Any) -> None:
        version = about.version
        self._progress.tell(version.slot, version.installed.rollout, about.attempt, phase, reason, **fields)


def said(error: Exception) -> str:
    """For people."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return str(error)


def _changed(job: Job, **fields: Any) -> Job:
    return msgspec.structs.replace(job, **fields)
