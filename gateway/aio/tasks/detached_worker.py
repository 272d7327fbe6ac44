"""A daemon thread for calls that may hang, such as those to a file server. Its owner never joins it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, TypeVar

from gateway.aio.environment import current_environment

T = TypeVar("T")


class DetachedWorker:
    """Runs calls sequentially in one thread, which starts with the first call.

    Unlike a `Worker`, it blocks neither `close` nor process exit. Unlike a `BlockingCall`, it does not create
    a thread for each call.
    """

    def __init__(self, name: str) -> None:
        self._queue: Final = current_environment().detached_queue(name)
        self.waiting = 0  # calls that have not returned

    async def run(self, work: Callable[[], T]) -> T:
        """Run `work()` in the thread and return its result or raise its exception.

        Cancelling the wait does not stop it.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()

        def complete(result: T | None, error: BaseException | None) -> None:
            self.waiting -= 1
            if future.cancelled():
                return
            if error is not None:
                future.set_exception(error)
            else:
                future.set_result(result)  # type: ignore[arg-type]  # without an error, `result` is the call's return value

        def call() -> None:
            result, exception = None, None
            try:
                result = work()
            except Exception as error:  # noqa: BLE001 - raised where the result is awaited
                exception = error
            try:
                loop.call_soon_threadsafe(complete, result, exception)
            except RuntimeError:
                pass  # the loop is closed, so nothing awaits the result

        self.waiting += 1
        self._queue.submit(call)
        return await future

    def close(self, release: Callable[[], None] | None = None) -> None:
        """Ask the thread to exit after the queued calls, without waiting for it.

        `release` closes what the calls use. It runs after them, or at once if there are none. Closing a
        SQLite connection that another thread is using crashes the interpreter.
        """
        if release is not None:
            if self.waiting:
                self._queue.submit(release)
            else:
                release()
        self._queue.close()
