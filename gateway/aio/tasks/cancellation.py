"""Cancellations that need more than `except asyncio.CancelledError`."""

from __future__ import annotations

import asyncio
import types
from collections.abc import Coroutine, Generator, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

T = TypeVar("T")


class CancelledAfterStoring(asyncio.CancelledError):
    """Raised by a cancelled `DocumentDestination.send` if the destination has stored the document and not
    rejected it.

    The document counts as delivered, so that a stop or reload does not repeat it.
    """


def is_cancelling() -> bool:
    """Return whether the current task has been asked to stop."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0


@contextmanager
def stray_cancellation_as_error() -> Iterator[None]:
    """Raise `RuntimeError` in place of a `CancelledError` that is not meant for the current task.

    `task.cancel(); await task` raises one. It would pass `except Exception` and end the caller silently.
    """
    try:
        yield
    except asyncio.CancelledError as error:
        if is_cancelling():
            raise
        raise RuntimeError("a cancelled task was awaited without catching CancelledError") from error


@types.coroutine
def closed_at(deadline: asyncio.Timeout, coroutine: Coroutine[Any, Any, T]) -> Generator[Any, None, T]:
    """Await `coroutine` inside `deadline`, and close it when the deadline expires.

    A coroutine can catch `CancelledError` and continue, which defeats a timeout. A closed one cannot
    continue.
    """
    thrown: BaseException | None = None
    while True:
        try:
            future = coroutine.send(None) if thrown is None else coroutine.throw(thrown)
        except StopIteration as stop:
            result: T = stop.value
            return result
        try:
            thrown = None
            yield future
        except BaseException as error:
            if deadline.expired():
                coroutine.close()
                raise
            thrown = error
