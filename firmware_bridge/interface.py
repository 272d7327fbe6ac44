"""Types common to all operating systems, with uniform terms and units: bytes, ms, and priority ranks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, Literal, TypeAlias

import msgspec

from gateway.core.errors import GatewayError

_COUNTER_MODULUS: Final = 1 << 32  # run time counters of small systems wrap at this value
_TASK_LIMITS: Final = {
    "FreeRTOS": "EDGE_FREERTOS_TASKS",
    "QNX": "EDGE_QNX_THREADS",
    "VxWorks": "EDGE_VXWORKS_TASKS",
    "Zephyr": "EDGE_ZEPHYR_THREADS",
}
TaskState: TypeAlias = Literal["ready", "waiting", "sleeping", "suspended", "ended", "unknown"]


class Task(msgspec.Struct, frozen=True, kw_only=True):
    """One task or thread. Values that the system does not report are None."""

    name: str  # `#3` for task 3 if it has no name
    number: int
    priority: int | None = None  # the system's native priority
    rank: int = 0  # 1 is the highest priority; equal priorities share a rank
    state: TaskState = "unknown"
    stack_bytes: int | None = None
    stack_free_bytes: int | None = None  # the minimum so far
    runtime: int | None = None  # in the system's units, since boot; may wrap

    @property
    def stack_used_bytes(self) -> int | None:
        """The peak stack usage."""
        if self.stack_bytes is None or self.stack_free_bytes is None:
            return None
        return self.stack_bytes - self.stack_free_bytes


class Pool(msgspec.Struct, frozen=True, kw_only=True):
    """A memory pool with blocks of one size."""

    name: str
    block_bytes: int
    blocks: int
    free: int
    lowest_free: int | None = None


class Heap(msgspec.Struct, frozen=True, kw_only=True):
    """A heap that allocates memory of any size. Values that the system does not report are None."""

    name: str
    size_bytes: int | None
    free_bytes: int | None
    lowest_free_bytes: int | None
    largest_free_bytes: int | None  # the largest possible allocation


class Interrupt(msgspec.Struct, frozen=True, kw_only=True):
    """One interrupt source."""

    number: int
    name: str
    count: int | None
    longest_us: int | None
    is_masked: bool


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """A unit of work that the firmware declares, with its timing statistics since boot."""

    name: str
    period_us: int  # 0 if it runs only on request
    deadline_us: int  # measured from when it is due; 0 for no deadline
    runs: int
    missed: int  # runs that ended after the deadline
    longest_us: int
    latest_start_us: int  # longest delay between being due and starting
    task: int | None = None  # number of the task that runs it; None before its first run


class Lock(msgspec.Struct, frozen=True, kw_only=True):
    """A lock that tasks hold one at a time, with its contention statistics."""

    name: str
    owner: int | None  # number of the task that holds it
    waiting: int
    inversions: int  # how often a higher-priority task had to wait for a lower-priority one
    longest_wait_us: int


class Timer(msgspec.Struct, frozen=True, kw_only=True):
    """A one-shot or periodic timer."""

    name: str
    period_ms: int  # 0 for a one-shot timer
    left_ms: int | None  # None if it is stopped


class LogLine(msgspec.Struct, frozen=True, kw_only=True):
    """A line of the firmware's log."""

    text: str
    number: int  # the numeric argument logged with the text
    age_ms: int


class NotSupportedOnPlatformError(GatewayError):
    """The board's operating system or firmware does not support the operation."""

    def __init__(
        self, *, device: str, system: str, operation: str, offers: Sequence[str], remedy: str
    ) -> None:
        """Build the message.

        `operation` completes "cannot …", `offers` lists alternatives, `remedy` is the advice.
        """
        instead = f"; it offers {', '.join(offers)}" if offers else ""
        super().__init__(f"{device}: {system} cannot {operation} here{instead}. {remedy}")
        self.operation = operation


class TooManyTasksError(GatewayError):
    """The board has more tasks than its agent can list."""

    def __init__(self, system: str) -> None:
        """Build the message. `system` is the system's name and version as the agent reports them."""
        limit = _TASK_LIMITS.get(system.partition(" ")[0], "the limit in the agent's port")
        super().__init__(f"the board has more tasks than its agent can list: raise {limit} in the firmware")


def rank_tasks(tasks: Sequence[Task], *, lower_is_urgent: bool) -> list[Task]:
    """Return the tasks with their ranks, highest priority first.

    Duplicate names get the task number appended.
    """
    names = Counter(task.name for task in tasks)
    priorities = {task.priority for task in tasks if task.priority is not None}
    ranks = {
        priority: rank for rank, priority in enumerate(sorted(priorities, reverse=not lower_is_urgent), 1)
    }
    with_rank = [
        msgspec.structs.replace(
            task,
            name=task.name if names[task.name] == 1 else f"{task.name}#{task.number}",
            rank=0 if task.priority is None else ranks[task.priority],
        )
        for task in tasks
    ]
    return sorted(with_rank, key=lambda task: (task.rank or len(tasks) + 1, task.number))


def load_percent(before: Sequence[Task], now: Sequence[Task]) -> dict[str, float]:
    """Return each task's CPU share between two samples, from 0 to 100.

    The result is empty if the board restarted in between. Wrap-around of a 32-bit counter is handled.
    """
    runtimes = {task.name: task.runtime or 0 for task in before}
    used: dict[str, int] = {}
    for task in now:
        if task.runtime is None:
            continue
        # a new task has run only since the last sample
        difference = task.runtime - runtimes.get(task.name, 0)
        if difference < 0:
            difference += _COUNTER_MODULUS
            if not 0 <= difference < _COUNTER_MODULUS // 2:
                return {}
        used[task.name] = difference
    total = sum(used.values())
    return {name: 100 * difference / total for name, difference in used.items()} if total and before else {}
