"""Backports of two asyncio fixes from newer Python versions, applied to the whole process."""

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


def patch_asyncio() -> None:
    """Patch the backports into `asyncio` for the whole process, if this Python version needs them."""
    if sys.version_info < (3, 12):
        vars(asyncio)["wait_for"] = wait_for
    if sys.version_info < (3, 13):
        vars(asyncio)["TaskGroup"] = TaskGroup
