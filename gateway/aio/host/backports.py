"""Patches for the whole process that make asyncio behave alike in all supported Python versions."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable
from types import TracebackType
from typing import TypeVar

T = TypeVar("T")


async def wait_for(fut: Awaitable[T], timeout: float | None) -> T:  # noqa: ASYNC109 - asyncio's names
    """Backport of `asyncio.wait_for` from Python 3.12.

    The 3.11 version loses a cancellation that coincides with the result, so a task waiting in python-snap7 or
    nats-py would keep running after it was stopped.
    """
    async with asyncio.timeout(timeout):
        return await fut


class TaskGroup(asyncio.TaskGroup):
    """Backport of the `TaskGroup` fix in Python 3.13.

    In earlier versions, a child that failed while the group was waiting left the parent task marked as
    cancelled. The parent would then count as stopped and not be restarted, and its next timeout would end it.
    """

    _parent_cancel_requested: bool

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Exit the group, and undo any cancellation of the parent that the group requests while exiting."""
        was_requested = self._parent_cancel_requested
        try:
            await super().__aexit__(kind, error, trace)
        finally:
            if self._parent_cancel_requested and not was_requested and (parent := asyncio.current_task()):
                parent.uncancel()


def shield(arg: Awaitable[T]) -> asyncio.Future[T]:
    """`asyncio.shield` as it was before Python 3.14.

    Once a waiter is cancelled, the 3.14 version logs the exception of `arg` as unhandled, even if other code
    handles it. A shared request to a dead device would then log a traceback.
    """
    inner = asyncio.ensure_future(arg)
    if inner.done():
        return inner
    outer: asyncio.Future[T] = inner.get_loop().create_future()

    def copy_outcome(_: object) -> None:
        if inner.cancelled():
            outer.cancel()
            return
        error = inner.exception()
        if outer.cancelled():
            return
        if error is None:
            outer.set_result(inner.result())
        else:
            outer.set_exception(error)

    inner.add_done_callback(copy_outcome)
    outer.add_done_callback(lambda _: inner.remove_done_callback(copy_outcome))
    return outer


def patch_asyncio() -> None:
    """Apply the patches that this Python version needs to `asyncio`, for the whole process."""
    if sys.version_info < (3, 12):
        vars(asyncio)["wait_for"] = wait_for
    if sys.version_info < (3, 13):
        vars(asyncio)["TaskGroup"] = TaskGroup
    if sys.version_info >= (3, 14):
        vars(asyncio)["shield"] = shield
