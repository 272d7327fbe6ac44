"""Cancellations that need more than `except asyncio.CancelledError`."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager


class CancelledAfterStoring(asyncio.CancelledError):
    """For a cancelled `DocumentDestination.send`: the destination has stored the document and not refused it.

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
        raise RuntimeError("it awaited a cancelled task without catching CancelledError") from error
