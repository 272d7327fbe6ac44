"""Steps that are repeated until the store has answered."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.wire.commands import Check

T = TypeVar("T")

AGAIN_S: Final = 0.5


async def persist(copy: StoreCopy, step: Callable[[], Awaitable[T]]) -> T:
    """`step` looks first what is there: after a lost answer it may have happened before."""
    while True:
        try:
            return await step()
        except NoAnswer:
            await asyncio.sleep(AGAIN_S)
        try:
            await copy.catch_up()
        except NoAnswer:
            await asyncio.sleep(AGAIN_S)


def unchanged(copy: StoreCopy, key: bytes) -> Check:
    """Holds while a key is as the copy has it, or is not there."""
    item = copy.get(key)
    return Check(key, revision=0 if item is None else item.changed)


def holds(copy: StoreCopy, check: Check) -> bool:
    """As the store judges it."""
    item = copy.get(check.key)
    if check.revision is not None and check.revision != (0 if item is None else item.changed):
        return False
    return check.value is None or (item is not None and item.value == check.value)
