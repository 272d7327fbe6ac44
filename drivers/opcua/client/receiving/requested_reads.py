"""Reads tags ahead of their subscriptions: after a write, for a record, or on a user's request."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Container, Iterable, Mapping, Sequence
from typing import Final, TypeAlias

from drivers.opcua.client.items import Item
from drivers.opcua.client.receiving.intake import Intake
from drivers.opcua.client.receiving.monitored_items import INTERVAL_MIN_NS, MonitoredItems
from drivers.opcua.client.receiving.read_lead import ReadLead, is_within
from drivers.opcua.wire.values import DataValue
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.batch import BatchCause

_Samples: TypeAlias = Sequence[tuple[Item, DataValue]]


class RequestedReads:
    """The reads of one session. One request is in progress at a time.

    A server notifies only if a sample differs from its last one. If a value is read and then reset between
    two samples, as a start bit is, no notification corrects it. Such a tag is therefore polled until its
    subscription has caught up.
    """

    def __init__(
        self,
        items: MonitoredItems,
        intake: Intake,
        *,
        read: Callable[[Sequence[Item]], Awaitable[_Samples]],
        check_paths: Callable[[Collection[Item]], Awaitable[bool]],
    ) -> None:
        """`read` returns when its samples may be passed on. `check_paths` precedes each named read."""
        self._items: Final = items
        self._intake: Final = intake
        self._read: Final = read
        self._check_paths: Final = check_paths
        self._leads: Final = items.leads
        self._requested: Final[dict[Item, None]] = {}
        self._named: dict[Item, None] = {}  # the requested tags that are passed on even if unchanged
        self._next_poll: Final[dict[Item, float]] = {}  # of tags in `_leads`, by the event loop's clock
        self._written: Final[set[Item]] = set()  # no deadband applies until the subscription has caught up
        self._unshown: Final[set[Item]] = set()  # written, and not read since
        self._lock: Final = asyncio.Lock()
        self._wake: Final = asyncio.Event()

    def on_write(self, item: Item) -> None:
        """Pass on the tag's next result even if it is unchanged, which shows that a write had no effect."""
        self._unshown.add(item)

    def request(self, items: Iterable[Item]) -> None:
        """Read these tags as soon as possible, and report any change, however small."""
        for item in items:
            self._requested[item] = None
            self._written.add(item)
        self._wake.set()

    def request_named(self, items: Iterable[Item]) -> None:
        """Read these tags as soon as possible. The hub gets every result, and reports only changes."""
        self._named |= dict.fromkeys(items)
        self._wake.set()

    async def poll(self, items: Sequence[Item]) -> None:
        """Read tags that the server does not monitor, and pass on their changes."""
        async with self._lock:
            self._intake.accept(await self._read(items), BatchCause.CYCLIC)

    def track(self, samples: _Samples) -> None:
        """Note which of these results are ahead of their subscriptions. Call it before they are passed on."""
        for item, data in samples:
            if item in self._items.monitored and not is_within(0.0, data, item.last):
                if item not in self._leads:
                    self._leads[item] = ReadLead(item.last)
                self._leads[item].record_read(data)
            lead = self._leads.get(item)
            deadband = 0.0 if item in self._written else item.deadband
            if lead is None or is_within(deadband, data, lead.notified):
                self._stop_polling(item)
            else:
                self._schedule_poll(item)

    async def take_current(self, notifications: _Samples, *, is_backlog: bool) -> _Samples:
        """Return the notifications that no read has overtaken, and pass on the other changes as history.

        `is_backlog` means that the server may have further samples queued.
        """
        if not self._leads:
            return notifications
        by_tag = _by_tag(notifications, self._leads)
        if not self._doubted(by_tag):
            return self._sort(notifications, {}, is_backlog=is_backlog) if by_tag else notifications
        async with self._lock:  # a read that was in progress may have overtaken further tags
            checks = await self._read(self._doubted(_by_tag(notifications, self._leads)))
            return self._sort(notifications, dict(checks), is_backlog=is_backlog)

    def _doubted(self, by_tag: Mapping[Item, Sequence[DataValue]]) -> list[Item]:
        return [
            item
            for item, samples in by_tag.items()
            if item.last is not None and self._leads[item].needs_check(samples, item.last)
        ]

    def _sort(
        self, notifications: _Samples, checks: Mapping[Item, DataValue], *, is_backlog: bool
    ) -> _Samples:
        by_tag = _by_tag(notifications, self._leads)
        current = [pair for pair in notifications if pair[0] not in by_tag]
        late: list[tuple[Item, DataValue]] = []
        for item, samples in by_tag.items():
            assert item.last is not None  # the read
            lead, check = self._leads[item], checks.get(item)
            result = lead.sort(samples, item.last, check, item.deadband)
            late += [(item, data) for data in result.late]
            current += [(item, data) for data in result.current]
            if result.has_caught_up:
                del self._leads[item]
                self._stop_polling(item)
            elif check is None or is_backlog or is_within(0.0, check, item.last):
                self._schedule_poll(item)
            else:  # the value keeps changing, so a poll would overtake the next sample too
                lead.outrun = item.last
                self._schedule_poll(item, periods=2)
        self._intake.accept_late(late)
        return current

    async def run(self) -> None:
        """Read until cancelled. Raises the session's connection errors."""
        loop = asyncio.get_running_loop()
        for item in self._leads:  # from before an outage or a reload
            self._schedule_poll(item)
        while True:
            self._wake.clear()
            now_s = loop.time()
            polls = [item for item, at_s in self._next_poll.items() if at_s <= now_s]
            if polls or self._requested or self._named:
                await self._read_due(polls)
            else:  # at least 1 ms, the resolution of timers
                wait_s = max(min(self._next_poll.values()) - now_s, 0.001) if self._next_poll else None
                await wait_at_most(wait_s, self._wake)

    async def _read_due(self, polls: Iterable[Item]) -> None:
        named, self._named = self._named, {}
        if named and not await self._check_paths(named):
            self.request_named(named)  # their nodes may be other variables now
            named = {}
        async with self._lock:
            due = {**dict.fromkeys(polls), **self._requested, **named}
            self._requested.clear()
            for item in due:
                self._next_poll.pop(item, None)
            samples = await self._read([*due])
            for item in due.keys() & self._leads.keys():  # also those that could not be read yet
                self._schedule_poll(item)
            self._accept(samples, named)

    def _accept(self, samples: _Samples, named: Collection[Item]) -> None:
        results = [
            (item, data)
            for item, data in samples
            if item in named or item in self._unshown or not is_within(0.0, data, item.last)
        ]
        filtered = [item for item, _ in results if item not in self._written]
        self._unshown.difference_update(item for item, _ in results if item in self._written)
        self.track(samples)
        self._intake.accept_requested(results, filtered=filtered)

    def _schedule_poll(self, item: Item, *, periods: int = 1) -> None:
        period_s = max(item.period_ns, INTERVAL_MIN_NS) / 1e9
        self._next_poll[item] = asyncio.get_running_loop().time() + periods * period_s
        self._wake.set()

    def _stop_polling(self, item: Item) -> None:
        self._next_poll.pop(item, None)
        if item not in self._requested:
            self._written.discard(item)


def _by_tag(samples: _Samples, tags: Container[Item]) -> dict[Item, list[DataValue]]:
    by_tag: dict[Item, list[DataValue]] = {}
    for item, data in samples:
        if item in tags:
            by_tag.setdefault(item, []).append(data)
    return by_tag
