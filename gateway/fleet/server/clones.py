"""Detects two machines that report with the same key. No I/O; time is an argument.

Each start of an agent has a random run id. After a restart, a reboot or a restore on another machine, the
previous run never reports again. If it does, two agents are alive at the same time. One exception is
tolerated: the last request of a run that has ended may arrive after the first one of its successor.
"""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.fleet.report import Report

RUNS_MAX: Final = 8  # runs remembered per gateway; the one that expires first is evicted
LATE_S_MAX: Final = 150  # longer than the server waits for the rest of a request


class _Run(msgspec.Struct, kw_only=True):
    first_s: float
    expires_s: float = 0.0  # when the run no longer counts as alive
    machine: str = ""
    was_late: bool = False  # the run has reported once after a newer run did
    rival: _Run | None = None  # a newer run that was alive at the same time


class Clones:
    """The recent runs of each gateway's agent. Kept in memory: clones are detected again after a restart."""

    def __init__(self) -> None:
        self._runs: Final[dict[str, dict[str, _Run]]] = {}  # by gateway and run id, oldest first

    def observe(self, report: Report, address: str, now_s: float) -> str:
        """Record a check-in. Return an audit message if it reveals a clone, otherwise an empty string."""
        if not report.run:
            return ""
        was_known = bool(self.machines(report.gateway, now_s))
        runs = self._runs.setdefault(report.gateway, {})
        if report.run not in runs and len(runs) >= RUNS_MAX:
            del runs[min(runs, key=lambda key: runs[key].expires_s)]
        run = runs.setdefault(report.run, _Run(first_s=now_s))
        run.expires_s = now_s + (report.valid_s or 0)
        run.machine = " at ".join(filter(None, (report.host, address))) or "an unnamed machine"
        newest = next(reversed(runs.values()))
        if run is not newest:
            if run.was_late or now_s - newest.first_s > LATE_S_MAX:
                run.rival = newest
            run.was_late = True
        machines = self.machines(report.gateway, now_s)
        return f"{report.gateway} has a clone: {describe(machines)}" if machines and not was_known else ""

    def machines(self, gateway: str, now_s: float) -> tuple[str, ...]:
        """Return the machines that currently share the gateway's key; empty if there is only one."""
        sharing: dict[int, str] = {}
        for run in self._runs.get(gateway, {}).values():
            if run.rival is not None and now_s < min(run.expires_s, run.rival.expires_s):
                sharing |= {id(run): run.machine, id(run.rival): run.rival.machine}
        return tuple(sharing.values())

    def discard(self, gateway: str) -> None:
        """Discard the runs of a gateway whose key has changed."""
        self._runs.pop(gateway, None)


def describe(machines: tuple[str, ...]) -> str:
    """Return the reason why a gateway with clones needs attention."""
    return f"{len(machines)} machines report with its key: {'; '.join(machines)}"
