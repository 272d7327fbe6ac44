"""The event loop of a simulated process, which takes turns inside the `VirtualLoop` of the test.

With a loop of its own, a process has its own monotonic clock, and can die between any two callbacks.
"""

from __future__ import annotations

import asyncio
import heapq
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context
from itertools import count
from typing import Any, Final

from gateway.aio.environment import current_environment
from tests.support.virtual_time import NetworkLoop, VirtualLoop, VirtualTimeError

_ITERATIONS_MAX: Final = 100_000  # without any time passing
_UNWIND_ROUNDS_MAX: Final = 2000


class _NumberedTask(asyncio.Task):
    def __init__(self, coroutine: Any, number: int, **options: Any) -> None:
        self._number = number
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._number


def number_tasks(loop: asyncio.AbstractEventLoop) -> None:
    """Make the order of every set of tasks repeatable. A `TaskGroup` cancels its tasks in that order."""
    numbers = count()
    loop.set_task_factory(
        lambda loop, work, **options: _NumberedTask(work, next(numbers), loop=loop, **options)
    )


class _NoSelector:
    def select(self, timeout: float | None) -> tuple[()]:
        return ()


class ProcessLoop(NetworkLoop):
    """An event loop whose time is 0 when the time of `host` is `boot_ns`, and which gains `drift_ppm`."""

    _is_dead = True  # until it is initialised
    machine_name: object = None

    def __init__(self, host: VirtualLoop, boot_ns: int, drift_ppm: int = 0) -> None:
        super().__init__()
        self.network = host.network
        self._host: Final = host
        self._boot_ns: Final = boot_ns
        self._rate: Final = 1 + drift_ppm / 1e6
        self._selector = _NoSelector()
        self._clock_resolution = 4 * host._clock_resolution  # a timer that is due for the host is due here
        self._turn: asyncio.TimerHandle | None = None
        self._turn_s = math.inf  # when the next turn is; -inf while none may be scheduled
        self._host_context: Final = Context()
        self._is_dead = False
        number_tasks(self)

    def time(self) -> float:
        return (self._host.now_ns - self._boot_ns) * self._rate / 1e9

    def is_running(self) -> bool:
        return not self._is_dead

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if not self._is_dead:
            self._host.call_exception_handler(context)

    def _call_soon(self, callback: Any, args: Any, context: Context | None) -> asyncio.Handle:
        if self._turn_s > 0:
            self._request_turn(0)
        return super()._call_soon(callback, args, context)

    def call_at(self, when: float, callback: Any, *args: Any, context: Context | None = None) -> Any:
        if when < self._turn_s:
            self._request_turn(when)
        return super().call_at(when, callback, *args, context=context)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        future = self.create_future()

        def work() -> None:
            try:
                result = func(*args)
            except Exception as error:  # noqa: BLE001 - raised where the result is awaited
                if not future.done():
                    future.set_exception(error)
            else:
                if not future.done():
                    future.set_result(result)

        current_environment().start_thread("executor", work)
        return future

    def _process_events(self, events: object) -> None: ...

    def _write_to_self(self) -> None: ...

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Make this the running loop. Use it in a callback of the host, not in a task."""
        asyncio._set_running_loop(self)
        try:
            yield
        finally:
            asyncio._set_running_loop(self._host)

    def _request_turn(self, when_s: float) -> None:
        if self._turn is not None:
            self._turn.cancel()
        self._turn_s = when_s
        self._turn = self._host.call_at(
            when_s / self._rate + self._boot_ns / 1e9, self._take_turn, context=self._host_context
        )

    def _take_turn(self) -> None:
        self._turn, self._turn_s = None, -math.inf
        asyncio._set_running_loop(self)  # cheaper than `entered`
        try:
            for _ in range(_ITERATIONS_MAX):
                self._run_once()
                if not self._ready:
                    break
            else:
                raise VirtualTimeError(f"the process spins without waiting: {self._ready[0]}")
        finally:
            asyncio._set_running_loop(self._host)
        self._turn_s = math.inf
        while self._scheduled and self._scheduled[0].cancelled():  # it would cause an empty turn
            self._timer_cancelled_count -= 1
            heapq.heappop(self._scheduled)._scheduled = False
        if self._scheduled:
            self._request_turn(self._scheduled[0].when())

    def pause(self) -> None:
        """Take no more turns until `resume`."""
        if self._turn is not None:
            self._turn.cancel()
        self._turn, self._turn_s = None, -math.inf

    def resume(self) -> None:
        self._request_turn(0)

    def kill(self) -> None:
        """Unwind all tasks and close the loop. The caller has cut the process off from disk and network.

        Otherwise the garbage collector would run their `finally` blocks, in the middle of another process.
        """
        if self._turn is not None:
            self._turn.cancel()
        self._is_dead, self._turn_s, self.network = True, -math.inf, None
        with self.entered():
            for _ in range(_UNWIND_ROUNDS_MAX):
                tasks = asyncio.all_tasks(self)
                if not tasks:
                    break
                if not self._ready:
                    for task in tasks:
                        task.cancel()
                self._run_once()
            else:
                raise VirtualTimeError(f"tasks ignore their cancellation: {tasks}")
        self.close()
