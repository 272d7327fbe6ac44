"""Worst-case response time analysis of jobs (Audsley et al., 1993), based on a board's measurements.

A job waits for a lock that a lower-priority task may hold, and for all jobs of tasks with equal or higher
priority, each as often as its period allows. The longest runs are measured from start to end, including
preemption, so the result is never optimistic.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from firmware_bridge.interface import Job, Lock, Task

ROUNDS_MAX: Final = 1000


class WorstCase(msgspec.Struct, frozen=True, kw_only=True):
    """The worst-case response time of one job."""

    worst_us: int | None  # from when it is due until it ends; None if it may never finish in time
    reason: str = ""  # why the analysis is not possible

    def is_late(self, job: Job) -> bool | None:
        """Return whether the job can miss its deadline, or None if that cannot be determined."""
        if self.reason or not job.deadline_us:
            return None
        return self.worst_us is None or self.worst_us > job.deadline_us


def worst_cases(jobs: Sequence[Job], tasks: Sequence[Task], locks: Sequence[Lock]) -> dict[str, WorstCase]:
    """Return the worst case of each job by name. `tasks` must have their ranks set."""
    ranks = {task.number: task.rank for task in tasks if task.rank}
    blocked_us = max([lock.longest_wait_us for lock in locks if lock.inversions], default=0)
    return {job.name: _worst_case(job, jobs, ranks, blocked_us) for job in jobs}


def _worst_case(job: Job, jobs: Sequence[Job], ranks: Mapping[int, int], blocked_us: int) -> WorstCase:
    if job.task is None:
        return WorstCase(worst_us=None, reason="it has not run yet")
    rank = ranks.get(job.task)
    if rank is None:
        return WorstCase(worst_us=None, reason="the system does not report the priority of its task")
    others = [
        other
        for other in jobs
        if other is not job and other.task is not None and ranks.get(other.task, rank) <= rank
    ]
    without_period = [other.name for other in others if not other.period_us]
    if without_period:
        return WorstCase(worst_us=None, reason=f"{without_period[0]} may run at any time")
    if sum(other.longest_us / other.period_us for other in others if other.period_us) >= 1:
        return WorstCase(worst_us=None)  # the other jobs use all CPU time
    least_us = job.longest_us + blocked_us
    worst_us = least_us
    for _ in range(ROUNDS_MAX):
        following_us = least_us + sum(
            math.ceil((worst_us + other.latest_start_us) / other.period_us) * other.longest_us
            for other in others
        )
        if following_us == worst_us:
            return WorstCase(worst_us=worst_us)
        worst_us = following_us
        if job.period_us and worst_us > job.period_us:  # its next run is due before it ends, so runs pile up
            return WorstCase(worst_us=None)
    return WorstCase(worst_us=None)
