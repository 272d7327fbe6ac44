"""Parses large messages on a thread without letting later small ones overtake them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, TypeVar

T = TypeVar("T")

INLINE_BYTES_MAX: Final = 128 << 10  # Python code parses this much in about 10 ms


class OrderedParser:
    """A parser for the messages of one connection.

    Calls of `parse` return in the order in which they started.
    """

    def __init__(self) -> None:
        self._lock: Final = asyncio.Lock()
        self._pending = 0

    async def parse(self, work: Callable[[], T], size_bytes: int) -> T:
        """Return `work()`. It runs at once if the message is small and no earlier one is being parsed."""
        is_large = size_bytes > INLINE_BYTES_MAX
        if not is_large and not self._pending:
            return work()
        self._pending += 1
        try:
            async with self._lock:
                return await asyncio.to_thread(work) if is_large else work()
        finally:
            self._pending -= 1
