"""The crashes and slow stops of all supervised tasks of one gateway, for the health model."""

from __future__ import annotations

import contextlib
from collections import Counter, deque
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Final, TypeAlias

import msgspec

from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import first_exception

REPEATS: Final = 3
"""A task crashes repeatedly after this many crashes within `WINDOW_NS`."""
WINDOW_NS: Final = 600 * NS_PER_S
STABLE_NS: Final = 60 * NS_PER_S
"""A task has recovered when it has run for this long since its last crash."""


class CrashLoop(msgspec.Struct, frozen=True, kw_only=True):
    """A task that crashes repeatedly."""

    task: str
    parent: str  # the task in which its supervisor runs
    error: str  # only the exception's type: its text may contain patient data

    @property
    def reason(self) -> str:
        """The description for operators."""
        return f'the task "{self.task}" crashes repeatedly with {self.error}; the log has the traceback'


class SlowStop(msgspec.Struct, frozen=True, kw_only=True):
    """A task that was cancelled and is still running after its stop timeout."""

    task: str
    parent: str

    @property
    def reason(self) -> str:
        """The description for operators."""
        return f'the previous task "{self.task}" is still stopping; a replacement waits until it has ended'


TaskProblem: TypeAlias = CrashLoop | SlowStop


class _History(msgspec.Struct):
    loop: CrashLoop
    times_ns: deque[int]
    stable_ns: int = 0  # when the task counts as recovered


class CrashLog:
    """Receives the crashes of every `Supervisor` that runs within `collecting()`, however deeply nested."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._recent: Final[dict[str, _History]] = {}
        self.totals: Final = Counter[str]()
        self.slow_stops: Final[list[SlowStop]] = []

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """Make this the log of the current task, and of all tasks and callbacks that descend from it."""
        token = _CURRENT.set(self)
        try:
            yield
        finally:
            _CURRENT.reset(token)

    def record(self, task: str, error: BaseException, *, parent: str, restart_s: float) -> None:
        """Record a crash of a task that is restarted after `restart_s`."""
        now_ns = self._clock.monotonic_ns()
        loop = CrashLoop(task=task, parent=parent, error=type(first_exception(error)).__name__)
        history = self._recent.setdefault(task, _History(loop, deque(maxlen=REPEATS)))
        history.loop, history.stable_ns = loop, now_ns + int(restart_s * NS_PER_S) + STABLE_NS
        history.times_ns.append(now_ns)
        self.totals[task] += 1

    def clear(self, task: str) -> None:
        """Discard the recent crashes of a task that was stopped, so that its successor starts healthy."""
        self._recent.pop(task, None)

    def problems(self) -> list[TaskProblem]:
        """Return the tasks that crash repeatedly or are slow to stop now."""
        return [*self.loops(), *dict.fromkeys(self.slow_stops)]

    def loops(self) -> list[CrashLoop]:
        """Return the tasks that crash repeatedly now."""
        now_ns = self._clock.monotonic_ns()
        return [
            history.loop
            for history in self._recent.values()
            if now_ns < history.stable_ns
            and len(history.times_ns) == REPEATS
            and history.times_ns[-1] - history.times_ns[0] <= WINDOW_NS
        ]


_CURRENT: Final[ContextVar[CrashLog | None]] = ContextVar("crash_log", default=None)


def current_crash_log() -> CrashLog | None:
    """Return the log that collects in this context, if any."""
    return _CURRENT.get()
