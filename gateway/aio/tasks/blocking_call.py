"""Runs a call that may never return in a dedicated daemon thread, which does not delay shutdown."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, Generic, TypeAlias, TypeVar

from gateway.aio.environment import current_environment

T = TypeVar("T")
_Outcome: TypeAlias = tuple[T | None, OSError | None]


class BlockingCall(Generic[T]):
    """A blocking call with at most one invocation in progress, so that a hung DNS lookup or device blocks
    nothing else.

    The loop's executor has few threads: five hung calls would block all other calls and the exit of the
    process.
    """

    def __init__(self, name: str, work: Callable[[], T]) -> None:
        """Wrap `work`, which raises `OSError` for expected failures.

        Any other exception is a bug and propagates.
        """
        self._name: Final = name
        self._work: Final = work
        self._future: asyncio.Future[_Outcome[T]] | None = None

    @property
    def is_in_progress(self) -> bool:
        """Whether the call was made and has not returned."""
        return self._future is not None and not self._future.done()

    async def result(self) -> T:
        """Return the call's result, or raise its `OSError`.

        Cancelling the wait leaves the call running. The next wait gets that result instead of starting a
        second call.
        """
        future = self._future or self._call()
        try:
            value, error = await asyncio.shield(future)
        except asyncio.CancelledError:
            raise
        except BaseException:
            self._future = None
            raise
        self._future = None
        if error is not None:
            raise error
        return value  # type: ignore[return-value]  # without an error, `value` is the call's result

    def abandon(self, discard: Callable[[T], None]) -> None:
        """Abandon the call in progress. If it later succeeds, its result is passed to `discard`."""
        future, self._future = self._future, None
        if future is None:
            return

        def dispose(done: asyncio.Future[_Outcome[T]]) -> None:
            if done.cancelled() or done.exception() is not None:
                return
            value, error = done.result()
            if error is None:
                discard(value)  # type: ignore[arg-type]  # without an error, `value` is the call's result

        future.add_done_callback(dispose)

    def _call(self) -> asyncio.Future[_Outcome[T]]:
        loop = asyncio.get_running_loop()
        future: asyncio.Future[_Outcome[T]] = loop.create_future()
        self._future = future

        def execute() -> None:
            try:
                outcome: _Outcome[T] = (self._work(), None)
            except OSError as error:
                outcome = (None, error)
            except Exception as exception:  # noqa: BLE001 - raised where the result is awaited
                _call_in_loop(loop, future.set_exception, exception)
                return
            _call_in_loop(loop, future.set_result, outcome)

        current_environment().start_thread(self._name, execute)
        return future


def _call_in_loop(loop: asyncio.AbstractEventLoop, callback: Callable[[T], None], argument: T) -> None:
    try:
        loop.call_soon_threadsafe(callback, argument)
    except RuntimeError:
        pass  # the loop is closed, so nothing awaits the result
