"""Track which tags the server monitors, which are polled instead, and which are missing and
must be retried.
"""

from __future__ import annotations

from collections.abc import Iterable, MutableMapping, Sequence
from typing import Any, Final, NamedTuple

from asyncua import ua

from drivers.opcua import structures
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import NodeFinder
from drivers.opcua.client.connection.session import BATCH, ServerSession, library_id
from drivers.opcua.client.finding.locating import locate
from drivers.opcua.client.items import Item, is_unreadable
from drivers.opcua.client.receiving.event_items import event_filter, request_condition_refresh
from drivers.opcua.client.receiving.read_lead import ReadLead
from drivers.opcua.client.receiving.revisions import Revisions
from drivers.opcua.client.receiving.subscriptions import (
    Monitored,
    Subscription,
    create_subscription,
    delete_items,
    delete_subscriptions,
    reattach,
)
from drivers.opcua.client.writes.calling import MethodCaller
from drivers.opcua.quality import status_to_quality
from drivers.opcua.wire.status_codes import BAD, StatusCode, name_of
from drivers.opcua.wire.values import NodeId
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.core.ordered_set import OrderedSet
from gateway.core.quality import Quality

QUEUE_MIN, QUEUE_MAX = 10, 10_000  # samples that the server queues between two notifications
INTERVAL_MIN_NS: Final = 100_000_000  # shortest publishing and polling interval, used for continuous tags
RETRY_NS: Final = 5_000_000_000  # first delay before a missing node is retried; it doubles each time
RETRY_MAX_NS: Final = 30_000_000_000
POLLED_RETRY_NS: Final = 300_000_000_000  # delay before retrying to monitor a polled tag on a full server
CREATE_BATCH_MIN: Final = 5  # timeouts do not make requests smaller than this: the cause may be the network
START_TIME: Final = NodeId(0, 2257)
READ_LIMIT: Final = NodeId(0, 11705)  # MaxNodesPerRead
ITEM_LIMIT: Final = NodeId(0, 11714)  # MaxMonitoredItemsPerCall
_FILTER_REJECTED_STATUSES: Final = frozenset(
    {
        StatusCode.BadMonitoredItemFilterUnsupported,
        StatusCode.BadMonitoredItemFilterInvalid,
        StatusCode.BadFilterNotAllowed,
        StatusCode.BadDeadbandFilterInvalid,
    }
)
_NO_CAPACITY_STATUSES: Final = frozenset(
    {
        StatusCode.BadTooManyMonitoredItems,
        StatusCode.BadTooManySubscriptions,
        StatusCode.BadServiceUnsupported,
        StatusCode.BadNotSupported,
        StatusCode.BadNotImplemented,
        StatusCode.BadOutOfMemory,
        StatusCode.BadResourceUnavailable,
    }
)


def hand_over(monitored: Iterable[Item], items: Iterable[Item]) -> dict[Item, Item]:
    """Copy the state of monitored tags to the `items` that request the same. Return these by old tag."""
    candidates: dict[str, list[Item]] = {}
    for old in monitored:
        if old.events or (old.last is not None and not is_unreadable(old.last.status)):
            candidates.setdefault(_request(old), []).append(old)
    successors = {}
    for item in items:
        if alike := candidates.get(_request(item)):
            old = alike.pop(0)
            item.route, item.last, item.filters_locally = old.route, old.last, old.filters_locally
            item.source_ns, item.source_value = old.source_ns, old.source_value
            successors[old] = item
    return successors


def _request(item: Item) -> str:
    timing = item.period_ns, item.sampling_ns
    deadband = item.deadband, item.needs_all_changes
    return repr((item.location, timing, deadband, item.events, item.call))


class _Retry(NamedTuple):
    due_ns: int
    wait_ns: int


class MonitoredItems:
    """The subscriptions and monitored items of one link.

    They survive an outage if the server keeps them too.
    """

    def __init__(
        self,
        items: Sequence[Item],
        revisions: Revisions,
        reasons: MutableMapping[str, str],
        *,
        clock: Clock,
        keep_alive_ns: int,
    ) -> None:
        """`reasons` is filled with the reason why each polled tag is not monitored."""
        self.tags: Final = tuple(items)
        self.by_handle = dict(enumerate(items))
        self.subscriptions: Final[dict[int, Subscription]] = {}  # by id
        self.monitored: Final[dict[Item, Monitored]] = {}
        self.polled: Final[dict[int, dict[Item, None]]] = {}  # by period
        self.leads: Final[dict[Item, ReadLead]] = {}  # of the tags whose current value comes from a read
        self.filters: Final[dict[Item, ua.EventFilter]] = {}
        self.read_limit = 0
        self._handles = {item: handle for handle, item in self.by_handle.items()}
        self._next_handle = len(items)  # queued notifications may still have the handles of removed tags
        self._unused: list[Monitored] = []  # of the tags that a reload has removed or changed
        self._revisions: Final = revisions
        self._reasons: Final = reasons
        self._clock: Final = clock
        self._keep_alive_ns: Final = keep_alive_ns
        self._by_interval: Final[dict[int, Subscription]] = {}
        self._pending: OrderedSet[Item] = OrderedSet()  # missing or polled: to be retried
        self._retries: Final[dict[Item, _Retry]] = {}
        self._changed: dict[Item, Quality] = {}  # tags whose new quality must be published
        self._namespaces: Sequence[str | None] = ()
        self._is_full = False
        self._create_batch = BATCH  # items that the server creates within the timeout; outlasts the session
        self._is_state_known = False  # False while a request that changes the server's state is in flight
        self._item_limit = self._server_ns = self._started_ns = 0

    @property
    def can_resume(self) -> bool:
        """Whether there are subscriptions, and the client knows exactly which items they have."""
        return self._is_state_known and bool(self.subscriptions)

    def abandon(self) -> None:
        """Mark the subscriptions as not resumable."""
        self._is_state_known = False

    def inherit(self, old: MonitoredItems) -> None:
        """Take over the subscriptions from before a reload. `resume` then adapts them to the new tags."""
        successors = hand_over(old.monitored, self.tags)
        self._handles = {item: handle for handle, item in enumerate(self.tags, old._next_handle)}
        self._next_handle += old._next_handle
        for before, item in successors.items():
            self._handles[item], self.monitored[item] = old._handles[before], old.monitored[before]
            if item.events:
                self.filters[item] = old.filters[before]
            if before in old.leads:
                self.leads[item] = old.leads[before]
        self.by_handle = {handle: item for item, handle in self._handles.items()}
        self._unused = old._unused + [at for item, at in old.monitored.items() if item not in successors]
        for item in self.tags:
            if item not in self.monitored:
                self.schedule_retry(item)
        for subscription in old.subscriptions.values():
            subscription.is_inherited = True
            subscription.unconfirmed.clear()
        self.subscriptions.update(old.subscriptions)
        self._by_interval.update(old._by_interval)
        self._revisions.inherit(old._revisions, successors)
        self._namespaces, self._started_ns = old._namespaces, old._started_ns
        self.read_limit, self._item_limit = old.read_limit, old._item_limit
        self._create_batch = old._create_batch
        self._is_state_known = old._is_state_known and bool(successors)

    async def open(self, session: ServerSession) -> None:
        """Reset to a state without subscriptions. `add` must then be called for all tags."""
        self._is_state_known = False
        for table in (self.subscriptions, self._by_interval, self.monitored, self.polled, self.filters):
            table.clear()
        for state in (
            self.leads,
            self._reasons,
            self._revisions,
            self._pending,
            self._retries,
            self._changed,
            self._unused,
        ):
            state.clear()
        numbers = await session.read_numbers([READ_LIMIT, ITEM_LIMIT, START_TIME])
        self.read_limit, self._item_limit, self._started_ns = numbers
        if any(item.events for item in self.tags):
            self._server_ns = await session.read_time()
        for item in self.tags:
            item.start_session()

    async def resume(self, session: ServerSession) -> bool:
        """Continue the subscriptions of the lost connection. Return False if that is not possible."""
        started_ns = await session.read_number(START_TIME)
        if started_ns != self._started_ns or not (started_ns or session.is_reactivated):
            # After a restart, or on a standby server, the same IDs can belong to another client.
            if session.is_reactivated:
                self.abandon()
                raise LinkError("the server has restarted")
            return False
        ids = [*self.subscriptions]
        finder = await NodeFinder.open(session)
        with_path = [item for item in self.tags if item.route and item.location.has_path]
        routes = await locate(session, finder, [item.location for item in with_path])
        is_reloaded = any(subscription.is_inherited for subscription in self.subscriptions.values())
        if (
            any(routes[item.location] != item.route for item in with_path)
            or finder.namespaces[: len(self._namespaces)] != self._namespaces
            or not await reattach(session, ids)
        ):
            self.abandon()
            await delete_subscriptions(session, ids)
            return False
        if is_reloaded:
            self._server_ns = await session.read_time()
            await self._delete_unused(session)
        for subscription in self.subscriptions.values():
            subscription.is_resuming = True
        for item in self.tags:
            item.start_gap()
        return True

    async def _delete_unused(self, session: ServerSession) -> None:
        """Free the items and subscriptions that no tag needs after a reload."""
        await delete_items(session, self._unused, self._item_limit)
        self._unused = []
        for interval_ns in sorted(self._by_interval.keys() - set(map(_interval_ns, self.monitored))):
            unused = self.subscriptions.pop(self._by_interval.pop(interval_ns).id)
            await delete_subscriptions(session, [unused.id])

    def schedule_retry(self, item: Item) -> None:
        """Look up a tag's node again later, unless a value arrives first."""
        now_ns, last = self._clock.monotonic_ns(), self._retries.get(item)
        is_repeated = last is not None and now_ns - last.due_ns < RETRY_MAX_NS
        if last is None or not is_repeated:
            self._retries[item] = _Retry(now_ns + RETRY_NS, RETRY_NS)
        elif last.due_ns <= now_ns or last.wait_ns > RETRY_MAX_NS:
            wait_ns = min(RETRY_MAX_NS, 2 * last.wait_ns)
            self._retries[item] = _Retry(now_ns + wait_ns, wait_ns)
        self._pending.add(item)

    def due(self, *, at_once: bool = False) -> list[Item]:
        """Return the tags that are due for a retry.

        With `at_once`, include those whose delay has not expired.
        """
        now_ns = self._clock.monotonic_ns()
        self._pending -= {item for item in self._pending if self._has_recovered(item)}
        due = [item for item in self._pending if at_once or self._retries[item].due_ns <= now_ns]
        return sorted(due, key=self._handles.__getitem__)

    def _has_recovered(self, item: Item) -> bool:
        """Return whether a missing tag works again: some servers reattach a monitored item when its node
        returns.
        """
        return item in self.monitored and item.last is not None and not is_unreadable(item.last.status)

    async def add(
        self, session: ServerSession, caller: MethodCaller, items: Sequence[Item]
    ) -> dict[Item, Quality]:
        """Look up the nodes of these tags and monitor them.

        Return the new quality of each tag for which it changed.
        """
        finder = await NodeFinder.open(session)
        self._namespaces = self._namespaces if self.monitored else finder.namespaces
        self._is_state_known = self._is_full = False
        await self._delete(session, [item for item in items if item in self.monitored])
        by_interval: dict[int, list[Item]] = {}
        routes = await locate(session, finder, [item.location for item in items])
        for item in items:
            try:
                route = routes[item.location]
                if isinstance(route, UnknownNodeError):
                    raise route
                if item.events:
                    self.filters[item] = event_filter(item, finder)
                if item.call is not None:
                    item.method = await caller.find(item, route)
            except UnknownNodeError as error:
                item.route = None  # its previous NodeId may now identify a different node
                self._mark_missing(item, str(error), error.quality)
                continue
            item.route = route
            if item.call is None:
                by_interval.setdefault(_interval_ns(item), []).append(item)
            else:
                self._accept(item)
        for interval_ns, group in by_interval.items():
            subscription = await self._subscription(session, interval_ns)
            if subscription is None:
                self._poll_instead(group, "the server cannot create a subscription")
            else:
                await self._monitor(session, subscription, group)
        self._is_state_known = True
        self._revisions.summarise()
        changed, self._changed = self._changed, {}
        return changed

    async def _subscription(self, session: ServerSession, interval_ns: int) -> Subscription | None:
        if interval_ns not in self._by_interval:
            try:
                created = await create_subscription(
                    session, interval_ns=interval_ns, keep_alive_ns=self._keep_alive_ns
                )
            except ua.UaStatusCodeError as error:
                if error.code not in _NO_CAPACITY_STATUSES:
                    raise
                return None
            created.received_ns = self._clock.monotonic_ns()
            self._by_interval[interval_ns] = self.subscriptions[created.id] = created
        return self._by_interval[interval_ns]

    async def _monitor(
        self, session: ServerSession, subscription: Subscription, items: Sequence[Item]
    ) -> None:
        results = dict(zip(items, await self._create(session, subscription, items), strict=True))
        unfiltered = [
            item
            for item in items
            if results[item].status_code in _FILTER_REJECTED_STATUSES and not item.events
        ]
        for item in unfiltered:
            item.filters_locally = True
        results |= zip(unfiltered, await self._create(session, subscription, unfiltered), strict=True)
        for item, result in results.items():
            status = result.status_code
            if status in _NO_CAPACITY_STATUSES:
                self._poll_instead([item], name_of(status))
            elif status & BAD:
                quality = status_to_quality(status)
                self._mark_missing(
                    item, name_of(status), UnknownNodeError.quality if quality & q.INVALID else quality
                )
            else:
                self.monitored[item] = Monitored(subscription, result.monitored_item_id)
        if any(item.events and item in self.monitored for item in items):
            await request_condition_refresh(session, subscription.id)

    async def _create(
        self, session: ServerSession, subscription: Subscription, items: Sequence[Item]
    ) -> list[Any]:
        """Return a MonitoredItemCreateResult for each tag."""
        limit_result = structures.MonitoredItemCreateResult(status_code=StatusCode.BadTooManyMonitoredItems)

        async def create(part: Sequence[Item]) -> list[Any]:
            if self._is_full:
                return [limit_result] * len(part)
            requested = [_create_request(item, self._handles[item], self.filters.get(item)) for item in part]
            request: Any = ua.CreateMonitoredItemsRequest()
            request.Parameters.SubscriptionId = subscription.id
            request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Source
            request.Parameters.ItemsToCreate = requested
            try:
                results: list[Any] = (await session.send(request)).results
            except TimeoutError:  # the items may exist now, so only a new session can retry them
                self._create_batch = max(CREATE_BATCH_MIN, len(part) // 4)
                raise
            except ua.UaStatusCodeError as error:
                if error.code != StatusCode.BadTooManyMonitoredItems:
                    raise
                if len(part) > 1:  # the server accepts or rejects the request as a whole
                    middle = len(part) // 2
                    return await create(part[:middle]) + await create(part[middle:])
                self._is_full = True
                return [limit_result]
            for item, sent, result in zip(part, requested, results, strict=False):
                if not result.status_code & BAD:
                    self._accept(item)
                    publishing_ms = _interval_ns(item) / 1e6, subscription.interval_ms
                    self._revisions.record(
                        item, sent.RequestedParameters, result, publishing_ms=publishing_ms
                    )
            return results

        limit = min(self._item_limit or BATCH, self._create_batch)
        return await session.send_batched("items", items, create, limit)

    async def _delete(self, session: ServerSession, items: Iterable[Item]) -> None:
        """Delete monitored items whose nodes are gone or have moved: most servers never reattach them."""
        deleted = {item: self.monitored.pop(item) for item in items}
        for item, at in deleted.items():
            at.subscription.unconfirmed.pop(item, None)
            del self.by_handle[self._handles[item]]  # queued notifications may be those of another variable
            self._handles[item], self.by_handle[self._next_handle] = self._next_handle, item
            self._next_handle += 1
            self.leads.pop(item, None)
            item.last = None
            self._revisions.discard(item)
        await delete_items(session, deleted.values(), self._item_limit)

    def _mark_missing(self, item: Item, reason: str, quality: Quality) -> None:
        self._stop_polling(item)
        self.schedule_retry(item)
        item.station.set_error(item.point.tag, f"{item.address}: {reason}")
        self._changed[item] = quality

    def _accept(self, item: Item) -> None:
        self._stop_polling(item)
        if item.last is not None and is_unreadable(item.last.status):
            self.schedule_retry(item)  # the notification can arrive before the response
        else:
            self._pending.discard(item)
        if item.events and not item.source_ns:
            item.source_ns = self._server_ns  # missed events are backfilled from this time on
        if (item.events or item.method) and item.point.tag in item.station.faults:
            item.station.set_error(item.point.tag, "")  # for a variable, the first value clears the error
            self._changed[item] = q.BAD | q.NOT_YET_READ

    def _poll_instead(self, items: Iterable[Item], reason: str) -> None:
        for item in items:
            if item.events:
                self._mark_missing(item, f"cannot subscribe to events: {reason}", q.BAD | q.CONFIG_FAULT)
                continue
            item.filters_locally = True
            self.polled.setdefault(_interval_ns(item), {})[item] = None
            self._reasons[item.point.name] = reason
            self._retries[item] = _Retry(self._clock.monotonic_ns() + POLLED_RETRY_NS, POLLED_RETRY_NS)
            self._pending.add(item)

    def _stop_polling(self, item: Item) -> None:
        if self._reasons.pop(item.point.name, None) is not None:
            del self.polled[_interval_ns(item)][item]


def _interval_ns(item: Item) -> int:
    return max(item.period_ns, INTERVAL_MIN_NS)


def _create_request(item: Item, handle: int, events: ua.EventFilter | None) -> Any:
    assert item.node is not None  # the node has been resolved
    settings = ua.MonitoringParameters()
    settings.ClientHandle = handle
    settings.SamplingInterval = item.sampling_ns / 1e6
    samples = _interval_ns(item) // item.sampling_ns if item.sampling_ns else QUEUE_MAX
    settings.QueueSize = min(QUEUE_MAX, max(QUEUE_MIN, 2 * samples))
    settings.DiscardOldest = True
    settings.Filter = events
    if events is not None:
        settings.SamplingInterval, settings.QueueSize = 0.0, QUEUE_MAX
    elif item.deadband and not item.filters_locally:
        settings.Filter = ua.DataChangeFilter(
            Trigger=ua.DataChangeTrigger.StatusValue,
            DeadbandType=ua.DeadbandType.Absolute,
            DeadbandValue=item.deadband,
        )
    return ua.MonitoredItemCreateRequest(
        ItemToMonitor=ua.ReadValueId(
            NodeId=library_id(item.node),
            AttributeId=ua.AttributeIds.Value if events is None else ua.AttributeIds.EventNotifier,
        ),
        MonitoringMode=ua.MonitoringMode.Reporting,
        RequestedParameters=settings,
    )
