"""Helpers for store operations that are retried until the store responds."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.wire.commands import Check

T = TypeVar("T")

RETRY_DELAY_S: Final = 0.5


async def retry_until_response(copy: StoreCopy, step: Callable[[], Awaitable[T]]) -> T:
    """Call `step` until the store responds, and return its result.

    `step` must check the current state first, because an attempt whose response was lost may have been
    applied.
    """
    while True:
        try:
            return await step()
        except NoAnswer:
            await asyncio.sleep(RETRY_DELAY_S)
        try:
            await copy.catch_up()
        except NoAnswer:
            await asyncio.sleep(RETRY_DELAY_S)


def unchanged_condition(copy: StoreCopy, key: bytes) -> Check:
    """Return a condition that is true while a key has the revision in the local copy, or is still absent."""
    item = copy.get(key)
    return Check(key, revision=0 if item is None else item.changed)


def holds(copy: StoreCopy, check: Check) -> bool:
    """Evaluate a condition against the local copy in the same way as the store does."""
    item = copy.get(check.key)
    if check.revision is not None and check.revision != (0 if item is None else item.changed):
        return False
    return check.value is None or (item is not None and item.value == check.value)
