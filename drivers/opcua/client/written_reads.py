"""Reads tags after writes, ahead of their subscriptions."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Container, Iterable, Sequence
from typing import Final, TypeAlias

from drivers.opcua.client.items import Item
from drivers.opcua.client.monitored_items import INTERVAL_MIN_NS
from drivers.opcua.wire.values import DataValue
from gateway.aio.tasks.waiting import wait_at_most

_Samples: TypeAlias = Sequence[tuple[Item, DataValue]]


class WrittenReads:
    """The reads after writes of one session. One request is in progress at a time.

    A server notifies only if a sample differs from its last one. If a written value is reset between two
    samples, as a start bit is, no notification corrects the value that was read. Such a tag is therefore
    polled until its subscription has caught up.
    """

    def __init__(
        self,
        read: Callable[[Sequence[Item]], Awaitable[_Samples]],
        pass_on: Callable[[_Samples], Awaitable[None]],
        monitored: Callable[[], Container[Item]],
    ) -> None:
        self._read: Final = read
        self._pass_on: Final = pass_on
        self._monitored: Final = monitored
        self._due: Final[dict[Item, float]] = {}  # by the event loop's clock
        self._passed: Final[dict[Item, DataValue]] = {}  # the last result since the tag was written
        self._notified: Final[dict[Item, DataValue | None]] = {}  # of tags whose subscription is behind
        self._wake: Final = asyncio.Event()

    def on_write(self, item: Item) -> None:
        """Pass on the tag's next result even if it is unchanged, which shows that a write had no effect."""
        self._passed.pop(item, None)

    def request(self, items: Iterable[Item]) -> None:
        """Read these tags as soon as possible."""
        self._due.update(dict.fromkeys(items, 0.0))
        self._wake.set()

    def drop_repeated(self, notifications: _Samples) -> _Samples:
        """Return the notifications, except those for changes that a read has already passed on."""
        if not self._notified:
            return notifications
        remaining = []
        for item, data in notifications:
            if item in self._notified:
                del self._notified[item]
                if _is_unchanged(data, item.last):
                    continue
            remaining.append((item, data))
        return remaining

    async def run(self) -> None:
        """Read until cancelled. Raises the session's connection errors."""
        loop = asyncio.get_running_loop()
        while True:
            self._wake.clear()
            now_s = loop.time()
            if due := [item for item, at_s in self._due.items() if at_s <= now_s]:
                for item in due:
                    del self._due[item]
                await self._accept(await self._read(due))
                for item in [item for item in due if item in self._notified]:
                    self._due.setdefault(item, loop.time() + max(item.period_ns, INTERVAL_MIN_NS) / 1e9)
            else:  # at least 1 ms, the resolution of timers
                wait_s = max(min(self._due.values()) - now_s, 0.001) if self._due else None
                await wait_at_most(wait_s, self._wake)

    async def _accept(self, samples: _Samples) -> None:
        changes = []
        for item, data in samples:
            if item in self._monitored() and _is_unchanged(data, self._notified.setdefault(item, item.last)):
                del self._notified[item]
            if not (_is_unchanged(data, item.last) and _is_unchanged(data, self._passed.get(item))):
                self._passed[item] = data
                item.skips_filter = True
                changes.append((item, data))
        try:
            await self._pass_on(changes)
        finally:
            for item, _ in changes:
                item.skips_filter = False


def _is_unchanged(data: DataValue, last: DataValue | None) -> bool:
    return last is not None and (data.value, data.status) == (last.value, last.status)
