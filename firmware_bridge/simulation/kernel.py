"""A small real-time kernel in virtual time: preemptive tasks, locks with priority inheritance, interrupts.

It never reads a clock. `advance` runs the simulation up to a given time.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, TypeAlias

import msgspec

from firmware_bridge.interface import TaskState

_PAST_MAX_US: Final = 10_000_000  # the most that is simulated after a pause; earlier time is skipped


class Run(NamedTuple):
    """A step that keeps the processor busy."""

    us: int


class Acquire(NamedTuple):
    """A step that acquires a lock, waiting until it is free."""

    lock: int


class Give(NamedTuple):
    """A step that releases a lock."""

    lock: int


Step: TypeAlias = Run | Acquire | Give


class TaskPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The steps that a task runs each time it is due. A larger number means a higher priority."""

    name: str
    priority: int
    steps: tuple[Step, ...] = ()
    period_us: int = 0  # 0 if it runs only on request
    deadline_us: int = 0  # 0 for no deadline
    stack_bytes: int = 2048
    stack_free_bytes: int = 900
    is_job: bool = False  # the firmware declares it as a job with a deadline
    feeds_watchdog: bool = False  # at the end of each run


class InterruptPlan(msgspec.Struct, frozen=True, kw_only=True):
    """A periodic interrupt, which preempts every task."""

    number: int
    name: str
    period_us: int
    takes_us: int


class SimulatedTask:
    """A task's run-time state and measurements."""

    def __init__(self, number: int, plan: TaskPlan) -> None:
        self.number: Final = number
        self.plan: Final = plan
        self.priority = plan.priority
        self.inherited = 0  # priority inherited from the tasks that wait for its locks
        self.is_suspended = False
        self.ran_us = 0
        self.runs = 0
        self.missed = 0
        self.longest_us = 0
        self.latest_start_us = 0  # longest delay between being due and starting
        self.latest_end_us = 0
        self.next_due_us: int | None = plan.period_us or None
        self.waits_for: int | None = None  # index of a lock
        self.slowdown = 1  # slowdown factor
        self.due_us: int | None = None  # when the current run was due
        self.started_us: int | None = None
        self.steps: list[Step] = []  # the remaining steps, in reverse order
        self.left_us = 0  # time left in the current step
        self.is_missed = False  # the current run is already counted as missed

    @property
    def state(self) -> TaskState:
        """The task state that the board reports."""
        if self.is_suspended:
            return "suspended"
        if self.waits_for is not None:
            return "waiting"
        return "sleeping" if self.due_us is None else "ready"

    @property
    def effective_priority(self) -> int:
        """The effective priority, including priority inherited from the tasks that wait for its locks."""
        return max(self.priority, self.inherited)

    def release(self, now_us: int) -> None:
        """Release a new run of the task, due at `now_us`."""
        self.due_us = now_us
        self.started_us = None
        self.is_missed = False
        self.steps = list(reversed(self.plan.steps))


class SimulatedLock:
    """A lock with its owner, waiting tasks and statistics."""

    def __init__(self, name: str) -> None:
        self.name: Final = name
        self.owner: SimulatedTask | None = None
        self.waiting: list[tuple[SimulatedTask, int]] = []  # each task with the time when it started waiting
        self.inversions = 0
        self.longest_wait_us = 0


class SimulatedInterrupt:
    """An interrupt source and its counter."""

    def __init__(self, plan: InterruptPlan) -> None:
        self.plan: Final = plan
        self.count = 0
        self.is_masked = False
        self.next_us = plan.period_us


EventCallback: TypeAlias = Callable[[str, int, int, int], None]
"""An event callback. Arguments: the kind of event, the job or lock number, a value, and the time in µs."""


class Kernel:
    """The scheduler for all tasks, locks and interrupts of a board."""

    def __init__(
        self,
        tasks: Sequence[TaskPlan],
        locks: Sequence[str],
        interrupts: Sequence[InterruptPlan],
        on_event: EventCallback,
    ) -> None:
        self.now_us = 0
        self.has_inheritance = True
        self.watchdog_us = 0  # watchdog timeout; 0 if there is no watchdog
        self.fed_us = 0
        self.longest_unfed_us = 0
        self.tasks: Final = [SimulatedTask(number, plan) for number, plan in enumerate(tasks, 1)]
        self.jobs: Final = [task for task in self.tasks if task.plan.is_job]
        self.locks: Final = [SimulatedLock(name) for name in locks]
        self.interrupts: Final = [SimulatedInterrupt(plan) for plan in interrupts]
        self._on_event: Final = on_event

    @property
    def is_watchdog_expired(self) -> bool:
        """Whether the watchdog has expired, so that the board must restart."""
        return bool(self.watchdog_us) and self.now_us - self.fed_us > self.watchdog_us

    def advance(self, until_us: int) -> None:
        """Run until `until_us`, or until the watchdog expires."""
        if until_us - self.now_us > _PAST_MAX_US:
            self._skip(until_us - self.now_us - _PAST_MAX_US)
        while self.now_us < until_us and not self.is_watchdog_expired:
            self._interrupt()
            self._release()
            self._check_deadlines()
            running = self._highest_priority_task()
            next_us = max(self.now_us, min(until_us, self._next_event_us()))
            if running is None:
                self.now_us = next_us
            else:
                self._run(running, next_us)

    # Helpers

    def _skip(self, span_us: int) -> None:
        self.now_us += span_us
        self.fed_us += span_us
        for task in self.tasks:
            task.next_due_us = None if task.next_due_us is None else task.next_due_us + span_us
            task.due_us = None if task.due_us is None else task.due_us + span_us
            task.started_us = None if task.started_us is None else task.started_us + span_us
        for interrupt in self.interrupts:
            interrupt.next_us += span_us
        for lock in self.locks:
            lock.waiting = [(task, since_us + span_us) for task, since_us in lock.waiting]

    def _next_event_us(self) -> int:
        dues = [task.next_due_us for task in self.tasks if task.next_due_us is not None]
        deadlines = [
            task.due_us + task.plan.deadline_us + 1
            for task in self.jobs
            if task.due_us is not None and task.plan.deadline_us and not task.is_missed
        ]
        pulses = [interrupt.next_us for interrupt in self.interrupts]
        watchdog_expiry = [self.fed_us + self.watchdog_us + 1] if self.watchdog_us else []
        return min([*dues, *deadlines, *pulses, *watchdog_expiry], default=1 << 62)

    def _interrupt(self) -> None:
        for interrupt in self.interrupts:
            if interrupt.next_us <= self.now_us:
                interrupt.next_us += interrupt.plan.period_us
                if not interrupt.is_masked:
                    interrupt.count += 1
                    self.now_us += interrupt.plan.takes_us

    def _release(self) -> None:
        for task in self.tasks:
            if task.next_due_us is not None and task.next_due_us <= self.now_us:
                due_us = task.next_due_us
                task.next_due_us += task.plan.period_us
                if task.due_us is None:  # otherwise the previous run continues, and this one is skipped
                    task.release(due_us)

    def _check_deadlines(self) -> None:
        for number, task in enumerate(self.jobs):
            if task.due_us is None or not task.plan.deadline_us or task.is_missed:
                continue
            since_us = self.now_us - task.due_us
            if since_us > task.plan.deadline_us:
                task.is_missed = True
                task.missed += 1
                self._on_event("deadline missed", number, since_us, self.now_us)

    def _highest_priority_task(self) -> SimulatedTask | None:
        ready = [task for task in self.tasks if task.state == "ready"]
        return max(ready, key=lambda task: task.effective_priority, default=None)

    def _run(self, task: SimulatedTask, next_us: int) -> None:
        """Run one step of a task, or the part of it that fits before `next_us`."""
        assert task.due_us is not None  # the task is ready
        if task.started_us is None:
            task.started_us = self.now_us
            task.latest_start_us = max(task.latest_start_us, self.now_us - task.due_us)
        if not task.left_us:
            if not task.steps:
                self._end(task)
                return
            step = task.steps[-1]
            if isinstance(step, Acquire):
                if not self._acquire(task, self.locks[step.lock]):
                    return
            elif isinstance(step, Give):
                self._give(self.locks[step.lock])
            else:
                task.left_us = step.us * task.slowdown
            task.steps.pop()
        span_us = min(task.left_us, next_us - self.now_us)
        task.left_us -= span_us
        task.ran_us += span_us
        self.now_us += span_us

    def _end(self, task: SimulatedTask) -> None:
        assert task.started_us is not None
        assert task.due_us is not None
        task.runs += 1
        task.latest_end_us = max(task.latest_end_us, self.now_us - task.due_us)
        task.longest_us = max(task.longest_us, self.now_us - task.started_us)
        task.due_us = task.started_us = None
        if task.plan.feeds_watchdog:
            self.longest_unfed_us = max(self.longest_unfed_us, self.now_us - self.fed_us)
            self.fed_us = self.now_us

    def _acquire(self, task: SimulatedTask, lock: SimulatedLock) -> bool:
        if lock.owner is None:
            lock.owner = task
            return True
        lock.waiting.append((task, self.now_us))
        task.waits_for = self.locks.index(lock)
        if task.effective_priority > lock.owner.priority:
            lock.inversions += 1
            self._on_event("priority inversion", task.waits_for, lock.owner.number, self.now_us)
            self._inherit(lock.owner)
        return False

    def _give(self, lock: SimulatedLock) -> None:
        before, lock.owner = lock.owner, None
        if lock.waiting:
            index = max(range(len(lock.waiting)), key=lambda at: lock.waiting[at][0].effective_priority)
            lock.owner, since_us = lock.waiting.pop(index)
            lock.owner.waits_for = None
            lock.owner.steps.pop()  # its `Acquire` step is now complete
            lock.longest_wait_us = max(lock.longest_wait_us, self.now_us - since_us)
            self._inherit(lock.owner)
        if before is not None:
            self._inherit(before)

    def _inherit(self, task: SimulatedTask) -> None:
        """Make a task inherit the highest priority of the tasks that wait for its locks."""
        waiting = [
            waiter.effective_priority
            for lock in self.locks
            if lock.owner is task
            for waiter, _ in lock.waiting
        ]
        task.inherited = max(waiting, default=0) if self.has_inheritance else 0
