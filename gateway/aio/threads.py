"""Blocking work off the event loop, on a thread of its own, one piece at a time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from typing import Final, Generic, TypeVar

from gateway.core.bounded import Bound, Level

T = TypeVar("T")


JOBS: Final = Bound(
    noun="thread_waiting",
    unit="jobs",
    what="work for a thread that reads the journal, writes the audit file or reads the configuration",
    beyond="cannot happen: no more can be requested at once",
    lost="",
    labels=("thread",),
)


class _Answer(Generic[T]):
    """What a thread works out. The task that waits goes on in the turn of the loop in which it arrives.

    A future of asyncio's wakes its task one turn later, and `run_in_executor` takes one more. A turn takes
    milliseconds where much is read, and a command waits for its audit line twice.
    """

    def __init__(self, pool: ThreadPoolExecutor, work: Callable[[], T]) -> None:
        self._loop: Final = asyncio.get_running_loop()
        self._waiting: tuple[Callable[[object], object], Context] | None = None
        self._is_done = False
        self._found: T | None = None
        self._error: BaseException | None = None
        self._asyncio_future_blocking = False  # by this a task knows what it can wait for
        self._job: Final = pool.submit(self._work, work)

    def __await__(self) -> Generator[object, None, T]:
        if not self._is_done:
            self._asyncio_future_blocking = True
            yield self
        return self.result()

    def _work(self, work: Callable[[], T]) -> None:
        found, error = None, None
        try:
            found = work()
        except BaseException as raised:  # noqa: BLE001 - it is raised where the answer is waited for
            error = raised
        with contextlib.suppress(RuntimeError):  # the loop is closed: nobody waits any more
            self._loop.call_soon_threadsafe(self._arrive, found, error)

    def _arrive(self, found: T | None, error: BaseException | None) -> None:
        if self._is_done:  # nobody waits for it any more
            return
        self._is_done, self._found, self._error = True, found, error
        if self._waiting is not None:
            wake, context = self._waiting
            context.run(wake, self)

    # As a task asks for it

    def get_loop(self) -> asyncio.AbstractEventLoop:
        """Whose tasks may wait for it."""
        return self._loop

    def add_done_callback(self, wake: Callable[[object], object], *, context: Context) -> None:
        """The task that waits."""
        if self._is_done:
            self._loop.call_soon(wake, self, context=context)
        else:
            self._waiting = wake, context

    def cancel(self, msg: object = None) -> bool:
        """The task does not want to wait any more; the thread may be at it all the same."""
        if self._is_done:
            return False
        self._job.cancel()
        self._is_done, self._error = True, asyncio.CancelledError(*([] if msg is None else [msg]))
        if self._waiting is not None:
            wake, context = self._waiting
            self._loop.call_soon(wake, self, context=context)
        return True

    def result(self) -> T:
        """The answer, or what was raised instead."""
        if self._error is not None:
            raise self._error
        return self._found  # type: ignore[return-value]  # there is one where there is no error


class Worker:
    """One named thread. `run` waits its turn behind what was asked before."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._pool = ThreadPoolExecutor(max_workers=1, thread_name_prefix=name)

    async def run(self, work: Callable[[], T]) -> T:
        """The result of `work()`, computed on the thread; its exception is raised here."""
        return await _Answer(self._pool, work)

    def submit(
        self, work: Callable[[], T], *, done: Callable[[T], None], failed: Callable[[BaseException], None]
    ) -> None:
        """Like `run` without a task: exactly one of the callbacks is called, on the loop."""
        loop = asyncio.get_running_loop()

        def execute() -> None:
            try:
                result = work()
            except BaseException as error:  # noqa: BLE001 - handed to the loop, which decides
                loop.call_soon_threadsafe(failed, error)
            else:
                loop.call_soon_threadsafe(done, result)

        self._pool.submit(execute)

    def level(self, jobs_max: int) -> Level:
        """How many wait; `jobs_max`: how many those who ask may have asked for."""
        return JOBS.at(self._pool._work_queue.qsize(), jobs_max, 0, self._name)  # noqa: SLF001 - it has no other

    def close(self) -> None:
        """Wait for what is under way; nothing more is taken."""
        self._pool.shutdown(wait=True, cancel_futures=True)
