"""Receive the values of one connection through subscriptions, or by polling if the server is
at its limits.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Any, Final, TypeAlias

from asyncua import ua

from drivers.opcua import structures
from drivers.opcua.client.addressing.followed_outputs import FollowedOutputs
from drivers.opcua.client.connection.session import ServerSession
from drivers.opcua.client.datatypes.type_finder import TypeFinder
from drivers.opcua.client.datatypes.values import OVERFLOW_BITS
from drivers.opcua.client.finding.path_watch import PathWatch
from drivers.opcua.client.items import Item
from drivers.opcua.client.receiving.event_items import convert_events, request_condition_refresh
from drivers.opcua.client.receiving.intake import Intake
from drivers.opcua.client.receiving.monitored_items import MonitoredItems
from drivers.opcua.client.receiving.publishing import Publisher, SilentSubscriptionError
from drivers.opcua.client.receiving.requested_reads import RequestedReads
from drivers.opcua.client.receiving.subscriptions import Subscription
from drivers.opcua.client.writes.calling import MethodCaller
from drivers.opcua.client.writes.found_members import FoundMembers
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.batch import BatchCause
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.core.point import ValueType

CHECK_INTERVAL_S: Final = 0.2
CLOCK_READ_INTERVAL_NS: Final = 10_000_000_000  # interval between reads of the server's clock
Samples: TypeAlias = Sequence[tuple[Item, DataValue]]
_log = logging.getLogger("gateway.link")


class Monitoring:
    """Receives values over one connection. Any exception that it raises ends the connection."""

    def __init__(
        self,
        session: ServerSession,
        items: MonitoredItems,
        intake: Intake,
        types: TypeFinder,
        caller: MethodCaller,
        *,
        clock: Clock,
        keep_alive_ns: int,
        is_blocked: Callable[[], bool],
        before_live: Callable[[Samples], Awaitable[None]],
        followed: FollowedOutputs,
        members: FoundMembers,
        on_moved: Callable[[], None],
    ) -> None:
        """`before_live` is awaited before live values are passed on.

        `on_moved` is called when paths lead to other nodes, which means that the server has a new program.
        """
        self._session: Final = session
        self._items: Final = items
        self._intake: Final = intake
        self._types: Final = types
        self._caller: Final = caller
        self._clock: Final = clock
        self._keep_alive_ns: Final = keep_alive_ns
        self._is_blocked: Final = is_blocked
        self._before_live: Final = before_live
        self._publisher: Final = Publisher(session, items.subscriptions, self._consume, clock)
        self.drain: Final = self._publisher.drain
        self.paths: Final = PathWatch(session, items.tags, followed, relocate=self._relocate)
        self.reads: Final = RequestedReads(
            items, intake, read=self._read_current, check_paths=self.paths.verify
        )
        self._on_moved: Final = on_moved
        self._members: Final = members
        self._writable: Final = [item for item in items.tags if item.point.writable and item.call is None]
        self._searched: dict[Item, NodeId] | None = None  # the nodes for which `members` is current
        self._add_lock: Final = asyncio.Lock()
        self._has_structures: Final = any(item.kind is ValueType.STRUCTURE for item in items.tags)
        self._devices: Final = {item.station.health.name for item in items.tags}
        self._has_received = False

    @property
    def is_flowing(self) -> bool:
        """Whether values are flowing.

        False while awaiting the first message, if one is due within `keep_alive`.
        """
        return self._has_received or not self._has_keep_alives()

    async def open(self) -> None:
        """Resume the subscriptions of the lost connection, or create new ones. No value is passed on yet."""
        if self._items.can_resume and await self._items.resume(self._session):
            _log.info("subscriptions resumed", extra={"link": self._intake.link})
            if missing := self._items.due(at_once=True):
                await self._add(missing)
            with_events = {at.subscription.id for item, at in self._items.monitored.items() if item.events}
            for subscription_id in with_events:
                await request_condition_refresh(self._session, subscription_id)
            await self._find_members()
        else:
            self._intake.report_lost_events(self._devices)
            await self._items.open(self._session)
            await self._add(self._items.tags)

    async def run(self) -> None:
        """Pass on the server's notifications until cancelled."""
        await self._read_after_outage()
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._publisher.run())
                tasks.create_task(self._probe())
                tasks.create_task(self._retry_missing())
                tasks.create_task(self._poll())
                tasks.create_task(self.reads.run())
                tasks.create_task(self.paths.run())
        except* SilentSubscriptionError:
            self._items.abandon()
            raise

    def report_clock(self, server_ns: int) -> None:
        """Pass on the server's time, so that a large clock offset is reported."""
        self._intake.report_clock(self._devices, server_ns)

    def event_filter(self, item: Item) -> ua.EventFilter:
        """Return the event filter of an event tag."""
        return self._items.filters[item]

    async def wait_for_storage(self) -> None:
        """Wait until storage accepts values. The server queues new ones meanwhile."""
        while self._is_blocked():
            await asyncio.sleep(CHECK_INTERVAL_S)
            self._publisher.reset_watchdog()

    async def _read_current(self, items: Sequence[Item]) -> Samples:
        """Read these tags, except those for which the server may still have older values queued."""
        monitored = self._items.monitored
        samples = await self._read_values(
            [item for item in items if not item.awaits_live_value or item not in monitored]
        )
        await self._prepare(samples)
        return samples

    # Notifications

    async def _read_after_outage(self) -> None:
        """Read the tags of resumed subscriptions to restore their quality, since a subscription reports only
        changes.

        A value that has changed is held until its subscription's first message, which may contain earlier
        values.
        """
        resumed = {
            item: at.subscription for item, at in self._items.monitored.items() if at.subscription.is_resuming
        }
        unchanged = []
        for item, data in await self._read_values([*resumed]):
            subscription, last = resumed[item], item.last
            is_slow = subscription.keep_alive_ns > self._keep_alive_ns
            if last is not None and _is_same(data, last, ignore_time=is_slow):
                subscription.unconfirmed.pop(item, None)
                unchanged.append((item, data))
            else:
                subscription.unconfirmed[item] = data
        if unchanged:
            self._has_received = True
            await self._prepare(unchanged)
            self._intake.accept(unchanged, BatchCause.INTEGRITY)

    async def _consume(self, subscription: Subscription, response: Any, missed: list[Any | None]) -> None:
        """Pass on the samples of a Publish response and of the missed messages before it."""
        self._has_received = True
        await self.wait_for_storage()
        samples: list[tuple[Item, DataValue]] = []
        reliable_from = 0  # index of the first sample after the last lost message
        for message in (*missed, response.notification_message):
            if message is None:
                reliable_from = len(samples)
            else:
                samples += self._extract_samples(message)
        if lost := missed.count(None):
            self._intake.record_overflow(lost)
            self._intake.report_lost_events(self._devices)
        if samples:
            await self._prepare(samples)
        is_backlog = subscription.is_resuming or response.more_notifications
        current = await self.reads.take_current(samples, is_backlog=is_backlog)
        if not subscription.is_resuming:
            if current:
                self._intake.accept(current, BatchCause.EVENT)
            return
        reliable = {item for item, _ in samples[reliable_from:]}
        outdated = subscription.confirm(pair for pair in current if pair[0] in reliable)
        is_complete = not outdated and not response.more_notifications
        # the remaining tags have not changed by more than their deadband, or their samples follow
        read = [*subscription.unconfirmed.items()] if is_complete else []
        if read:
            await self._prepare(read)
            self.reads.track(read)
        if current or read:
            self._intake.accept(current, BatchCause.EVENT, behind=outdated, read=read)
        if is_complete:
            subscription.is_resuming = False
            subscription.unconfirmed.clear()

    def _extract_samples(self, message: Any) -> list[tuple[Item, DataValue]]:
        samples: list[tuple[Item, DataValue]] = []
        for part in message.notification_data:
            if isinstance(part, structures.DataChangeNotification):
                changes = self._with_items(part.monitored_items)
                samples += [(item, change.value) for item, change in changes if not item.events]
            elif isinstance(part, structures.EventNotificationList):
                events, overflows = convert_events(
                    pair for pair in self._with_items(part.events) if pair[0].events
                )
                samples += events
                if overflows:
                    self._intake.record_overflow(overflows)
            elif isinstance(part, structures.StatusChangeNotification):
                self._items.abandon()
                raise LinkError(f"the server ended a subscription: {name_of(part.status)}")
        return samples

    def _with_items(self, notifications: Iterable[Any]) -> Iterator[tuple[Item, Any]]:
        items = self._items.by_handle
        return (
            (items[notification.client_handle], notification)
            for notification in notifications
            if notification.client_handle in items
        )

    async def _prepare(self, samples: Samples) -> None:
        """Wait until these live samples may be passed on."""
        await self.learn_types(samples)
        await self.wait_for_storage()
        await self._before_live(samples)

    async def learn_types(self, samples: Iterable[tuple[Item, DataValue]]) -> None:
        """Look up unknown structure types first, so that the first value of such a type is not lost."""
        for item, data in samples if self._has_structures else ():
            if item.kind is ValueType.STRUCTURE:
                try:
                    await self._types.learn_variables([(item.node, data)])
                except (OSError, LinkError, ua.UaError):
                    raise
                except Exception:  # noqa: BLE001 - `Intake` fails too, and reports it on the tag
                    _log.debug("type lookup failed", extra={"tag": item.point.name}, exc_info=True)

    # Supervision

    def _has_keep_alives(self) -> bool:
        """Return whether any subscription sends a message at least every `keep_alive`."""
        return any(
            subscription.keep_alive_ns <= self._keep_alive_ns
            for subscription in self._items.subscriptions.values()
        )

    async def _probe(self) -> None:
        """Read the server's clock periodically.

        This also detects an unresponsive server if all scans are slow.
        """
        while True:
            interval_ns = max(self._keep_alive_ns, CLOCK_READ_INTERVAL_NS if self._has_keep_alives() else 0)
            await asyncio.sleep(interval_ns / 1e9)
            self.report_clock(await self._session.read_time())

    async def _retry_missing(self) -> None:
        """Retry missing nodes: a server may load its program late, or replace nodes in a download."""
        while True:
            while self._intake.unreadable:
                self._items.schedule_retry(self._intake.unreadable.pop())
            if due := self._items.due():
                await self._add(due)
            await asyncio.sleep(1.0)

    async def _add(self, items: Sequence[Item]) -> None:
        async with self._add_lock:
            changed = await self._items.add(self._session, self._caller, items)
            self._publisher.wake()
            await self.wait_for_storage()
            self._intake.mark_unavailable(changed)
            await self._find_members()

    async def _find_members(self) -> None:
        """Find the writable tags that contain each other, if their nodes have changed."""
        nodes = {item: item.node for item in self._writable if item.node is not None}
        if nodes != self._searched:
            self._searched = nodes
            try:
                await self._members.update(self._session, nodes, link=self._intake.link)
            except ua.UaStatusCodeError as error:  # if the session has ended, the next request fails too
                facts = {"link": self._intake.link, "reason": name_of(error.code)}
                _log.warning("cannot browse writable structures for the tags of their members", extra=facts)

    async def _relocate(self, items: Sequence[Item]) -> None:
        """Monitor the nodes that the paths of these tags lead to now."""
        _log.warning("paths lead to other nodes", extra={"link": self._intake.link, "tags": len(items)})
        await self._types.forget()
        self._on_moved()
        await self._add(items)
        self.reads.request_named(items)  # the first notification can take a whole publishing interval

    # Polling

    async def _poll(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            started: set[int] = set()
            while True:
                for period_ns in self._items.polled.keys() - started:
                    started.add(period_ns)
                    tasks.create_task(self._poll_at(period_ns))
                await asyncio.sleep(CHECK_INTERVAL_S)

    async def _poll_at(self, period_ns: int) -> None:
        while True:
            started_ns = self._clock.monotonic_ns()
            await self.reads.poll([*self._items.polled[period_ns]])
            left_ns = started_ns + period_ns - self._clock.monotonic_ns()
            await asyncio.sleep(max(0, left_ns) / 1e9)

    async def _read_values(self, items: Sequence[Item]) -> Samples:
        nodes = {item: item.node for item in items if item.node and not item.events and not item.call}
        values = await self._session.read([*nodes.values()], limit=self._items.read_limit)
        samples = zip(nodes, values, strict=True)
        return [(item, data) for item, data in samples if item.node == nodes[item]]  # unless it has moved


def _is_same(data: DataValue, last: DataValue, *, ignore_time: bool) -> bool:
    is_same_status = data.status | OVERFLOW_BITS == last.status | OVERFLOW_BITS
    is_same_time = ignore_time or data.source_time_ns == last.source_time_ns
    return is_same_status and is_same_time and data.value == last.value
