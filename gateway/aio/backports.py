"""Two corrections of asyncio that newer Pythons have, for our code, for libraries and for others' drivers."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable
from types import TracebackType
from typing import TypeVar

T = TypeVar("T")


async def wait_for(fut: Awaitable[T], timeout: float | None) -> T:  # noqa: ASYNC109 - asyncio's names
    """As from 3.12 on. That of 3.11 drops a cancellation that comes together with the result.

    A task that waits in python-snap7 or nats-py would then go on after it was stopped.
    """
    async with asyncio.timeout(timeout):
        return await fut


class TaskGroup(asyncio.TaskGroup):
    """As from 3.13 on. Before, a child that failed while the group waited left its parent as cancelled.

    That parent would count as stopped and not be started again, and its next time limit would end it.
    """

    _parent_cancel_requested: bool

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Take back the cancellation that the group itself asks for meanwhile."""
        was_requested = self._parent_cancel_requested
        try:
            await super().__aexit__(kind, error, trace)
        finally:
            if self._parent_cancel_requested and not was_requested and (parent := asyncio.current_task()):
                parent.uncancel()


def correct_asyncio() -> None:
    """For this whole process."""
    if sys.version_info < (3, 12):
        vars(asyncio)["wait_for"] = wait_for
    if sys.version_info < (3, 13):
        vars(asyncio)["TaskGroup"] = TaskGroup
