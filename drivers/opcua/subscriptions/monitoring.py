"""The MonitoredItem service set (Part 4, 5.13)."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeVar

from drivers.opcua import structures
from drivers.opcua.batched_responses import encode_results, respond_in_batches
from drivers.opcua.events.event_items import QUEUE_DEFAULT, EventItem, event_queue_size
from drivers.opcua.events.event_monitoring import EventMonitoring
from drivers.opcua.nodes.node import AttributeId
from drivers.opcua.services import ServiceError, Session
from drivers.opcua.structures import Structure
from drivers.opcua.subscriptions.aggregating import plan_aggregate
from drivers.opcua.subscriptions.clients import ClockTimes
from drivers.opcua.subscriptions.encoding import TIMES
from drivers.opcua.subscriptions.errors import SubscriptionError, collect_statuses
from drivers.opcua.subscriptions.filters import EVERY_CHANGE, DataFilter, data_filter
from drivers.opcua.subscriptions.items import MonitoredItem, MonitoringMode, Source
from drivers.opcua.subscriptions.sources import MonitoredSource, Sources
from drivers.opcua.subscriptions.subscription import Subscription
from drivers.opcua.subscriptions.subscriptions import Subscriptions
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.role import Role
from gateway.core.tasks import Launch

# Limit (OPC UA): Monitored items in one request to the server.
# Beyond: `BadTooManyOperations`.
ITEMS_MAX: Final = 10_000
"""Maximum number of monitored items in one request."""

BATCH_SIZE: Final = 100
"""Number of items to process before yielding to the event loop; this takes a few ms."""

T = TypeVar("T")


class _Sampling(NamedTuple):
    """The source, sampling interval and filter with which a node is monitored."""

    source: Source
    interval_ns: int
    filter: DataFilter
    filter_result: structures.AggregateFilterResult | None = None


class Monitoring:
    """The MonitoredItem services of one server."""

    def __init__(
        self, subscriptions: Subscriptions, sources: Sources, events: EventMonitoring, launch: Launch
    ) -> None:
        self._subscriptions: Final = subscriptions
        self._sources: Final = sources
        self._events: Final = events
        self._launch: Final = launch

    @property
    def services(self) -> Mapping[type[Structure], Callable[[Any, Any, ClockTimes], Structure | None]]:
        """The request handlers, by request type."""
        return {
            structures.CreateMonitoredItemsRequest: self._create,
            structures.ModifyMonitoredItemsRequest: self._modify,
            structures.SetMonitoringModeRequest: self._set_mode,
            structures.SetTriggeringRequest: self._set_triggering,
            structures.DeleteMonitoredItemsRequest: self._delete,
        }

    def _create(
        self, session: Session, request: structures.CreateMonitoredItemsRequest, now: ClockTimes
    ) -> Structure | None:
        response = structures.CreateMonitoredItemsResponse()
        turns = self._create_each(session, request, response, now)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _create_each(
        self,
        session: Session,
        request: structures.CreateMonitoredItemsRequest,
        response: structures.CreateMonitoredItemsResponse,
        now: ClockTimes,
    ) -> Iterator[None]:
        """Create the items and fill in `response`.

        Items start reporting only after all have been created, because the client does not know them before
        the response.
        """
        times = _times(request.timestamps_to_return)
        results: list[structures.MonitoredItemCreateResult] = []
        reporting: list[MonitoredItem] = []

        def create(subscription: Subscription, item_request: structures.MonitoredItemCreateRequest) -> None:
            results.append(self._create_item(session, subscription, item_request, times, now))
            item = subscription.items.get(results[-1].monitored_item_id)
            if item is not None and item_request.monitoring_mode == MonitoringMode.REPORTING:
                reporting.append(item)

        yield from self._do_each(session, request.subscription_id, request.items_to_create, create)
        response.results = results
        # encode first: do not yield between enabling reporting and sending the response
        if len(results) > BATCH_SIZE:
            yield from encode_results(response)
            self._find(session, request.subscription_id)
        for item in reporting:
            if item.mode is MonitoringMode.SAMPLING:
                item.set_mode(MonitoringMode.REPORTING)

    def _do_each(
        self, session: Session, id_: int, entries: Sequence[T], do: Callable[[Subscription, T], None]
    ) -> Iterator[None]:
        """Call `do` for each entry, yielding to the event loop between batches.

        The subscription may be deleted in between.
        """
        _check_count(entries)
        for first in range(0, len(entries), BATCH_SIZE):
            if first:
                yield
            subscription = self._find(session, id_)
            for entry in entries[first : first + BATCH_SIZE]:
                do(subscription, entry)

    def _find(self, session: Session, id_: int) -> Subscription:
        """Return a subscription.

        Raises ServiceError if it does not exist or was deleted between two batches.
        """
        try:
            return self._subscriptions.find(session, id_)
        except SubscriptionError as error:
            raise ServiceError(error.status) from None

    def _create_item(
        self,
        session: Session,
        subscription: Subscription,
        item_request: structures.MonitoredItemCreateRequest,
        times: int,
        now: ClockTimes,
    ) -> structures.MonitoredItemCreateResult:
        parameters = item_request.requested_parameters
        try:
            self._subscriptions.check_capacity(subscription)
            # reporting starts once all items are created
            mode = min(_mode(item_request.monitoring_mode), MonitoringMode.SAMPLING)
            if item_request.item_to_monitor.attribute_id == AttributeId.EVENT_NOTIFIER:
                return self._create_event_item(session, subscription, item_request, mode)
            monitored = self._sources.find(session, item_request.item_to_monitor)
            sampling = self._resolve_sampling(subscription, parameters, monitored, now)
            item = MonitoredItem(
                self._subscriptions.next_item_id(),
                subscription.outgoing,
                sampling.source,
                monitored.column,
                name=monitored.name,
                client_handle=parameters.client_handle,
                mode=mode,
                interval_ns=sampling.interval_ns,
                size=self._subscriptions.revised_queue(parameters.queue_size),
                discards_oldest=parameters.discard_oldest,
                times=times,
                filter=sampling.filter,
            )
        except SubscriptionError as error:
            return structures.MonitoredItemCreateResult(status_code=error.status)
        self._subscriptions.add(subscription, item)
        return structures.MonitoredItemCreateResult(
            monitored_item_id=item.id,
            revised_sampling_interval=item.interval_ns / 1e6,
            revised_queue_size=item.size,
            filter_result=sampling.filter_result,
        )

    def _resolve_sampling(
        self,
        subscription: Subscription,
        parameters: structures.MonitoringParameters,
        monitored: MonitoredSource,
        now: ClockTimes,
    ) -> _Sampling:
        """Determine a node's source, sampling interval and filter.

        Raises `SubscriptionError` if the filter is invalid.
        """
        interval_ns = self._interval_ns(subscription, parameters.sampling_interval, monitored.interval_ns)
        if not isinstance(parameters.filter, structures.AggregateFilter):
            return _Sampling(monitored.source, interval_ns, _filter(parameters.filter, monitored))
        planned = plan_aggregate(parameters.filter, monitored.kind, interval_ns, now.wall_ns)
        source = self._sources.aggregating_source(monitored, planned)
        return _Sampling(source, planned.sampling_ns, EVERY_CHANGE, planned.result)

    def _create_event_item(
        self,
        session: Session,
        subscription: Subscription,
        item_request: structures.MonitoredItemCreateRequest,
        mode: MonitoringMode,
    ) -> structures.MonitoredItemCreateResult:
        """Create an event item. Its sampling interval is 0 and its queue is sized for events (7.21)."""
        parameters = item_request.requested_parameters
        source = self._events.source(item_request.item_to_monitor.node_id)
        events = self._events.filter(parameters.filter)
        item = EventItem(
            self._subscriptions.next_item_id(),
            subscription.outgoing,
            source,
            client_handle=parameters.client_handle,
            mode=mode,
            interval_ns=0,
            size=event_queue_size(parameters.queue_size, self._subscriptions.revised_queue(QUEUE_DEFAULT)),
            discards_oldest=parameters.discard_oldest,
            times=0,
            events=events,
            sees_audit=lambda: session.role >= Role.ENGINEER,
        )
        self._subscriptions.add(subscription, item)
        return structures.MonitoredItemCreateResult(
            monitored_item_id=item.id, revised_queue_size=item.size, filter_result=events.result
        )

    def _modify(
        self, session: Session, request: structures.ModifyMonitoredItemsRequest, now: ClockTimes
    ) -> Structure | None:
        response = structures.ModifyMonitoredItemsResponse()
        turns = self._modify_each(session, request, response, now)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _modify_each(
        self,
        session: Session,
        request: structures.ModifyMonitoredItemsRequest,
        response: structures.ModifyMonitoredItemsResponse,
        now: ClockTimes,
    ) -> Iterator[None]:
        """Modify the items and fill in `response`."""
        times = _times(request.timestamps_to_return)
        results: list[structures.MonitoredItemModifyResult] = []

        def modify(subscription: Subscription, item_request: structures.MonitoredItemModifyRequest) -> None:
            results.append(self._modify_item(subscription, item_request, times, now))

        self._subscriptions.find(session, request.subscription_id).sample(now.monotonic_ns)
        yield from self._do_each(session, request.subscription_id, request.items_to_modify, modify)
        response.results = results

    def _modify_item(
        self,
        subscription: Subscription,
        item_request: structures.MonitoredItemModifyRequest,
        times: int,
        now: ClockTimes,
    ) -> structures.MonitoredItemModifyResult:
        parameters = item_request.requested_parameters
        try:
            item = _find(subscription, item_request.monitored_item_id)
            if isinstance(item, EventItem):
                return self._modify_event_item(item, parameters)
            monitored = self._sources.source_of(item)
            sampling = self._resolve_sampling(subscription, parameters, monitored, now)
        except SubscriptionError as error:
            return structures.MonitoredItemModifyResult(status_code=error.status)
        size = self._subscriptions.revised_queue(parameters.queue_size, has=item.size)
        self._subscriptions.queued += size - item.size
        if sampling.source is not item.source:
            subscription.move(item, sampling.source, monitored.column)
        item.change(
            client_handle=parameters.client_handle,
            interval_ns=sampling.interval_ns,
            size=size,
            discards_oldest=parameters.discard_oldest,
            times=times,
            filter=sampling.filter,
        )
        return structures.MonitoredItemModifyResult(
            revised_sampling_interval=item.interval_ns / 1e6,
            revised_queue_size=item.size,
            filter_result=sampling.filter_result,
        )

    def _modify_event_item(
        self, item: EventItem, parameters: structures.MonitoringParameters
    ) -> structures.MonitoredItemModifyResult:
        events = self._events.filter(parameters.filter)
        size_max = self._subscriptions.revised_queue(QUEUE_DEFAULT, has=item.size)
        size = event_queue_size(parameters.queue_size, size_max)
        self._subscriptions.queued += size - item.size
        item.events = events
        item.change(
            client_handle=parameters.client_handle,
            interval_ns=0,
            size=size,
            discards_oldest=parameters.discard_oldest,
            times=0,
            filter=EVERY_CHANGE,
        )
        return structures.MonitoredItemModifyResult(revised_queue_size=size, filter_result=events.result)

    def _set_mode(
        self, session: Session, request: structures.SetMonitoringModeRequest, now: ClockTimes
    ) -> Structure | None:
        response = structures.SetMonitoringModeResponse()
        turns = self._set_each_mode(session, request, response, now)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _set_each_mode(
        self,
        session: Session,
        request: structures.SetMonitoringModeRequest,
        response: structures.SetMonitoringModeResponse,
        now: ClockTimes,
    ) -> Iterator[None]:
        """Set the monitoring mode of each item and fill in `response`."""
        mode, results = _mode(request.monitoring_mode), []

        def set_mode(subscription: Subscription, id_: int) -> None:
            results.extend(
                collect_statuses((id_,), lambda item_id: _find(subscription, item_id).set_mode(mode))
            )

        self._subscriptions.find(session, request.subscription_id).sample(now.monotonic_ns)
        yield from self._do_each(session, request.subscription_id, request.monitored_item_ids, set_mode)
        response.results = results

    def _set_triggering(
        self, session: Session, request: structures.SetTriggeringRequest, _now: ClockTimes
    ) -> Structure:
        """Handle a SetTriggering request. Links are removed before any are added (5.13.5.2)."""
        subscription = self._subscriptions.find(session, request.subscription_id)
        _check_count([*request.links_to_add, *request.links_to_remove])
        item = _find(subscription, request.triggering_item_id)
        removed = collect_statuses(request.links_to_remove, lambda id_: item.unlink(_find(subscription, id_)))
        added = collect_statuses(request.links_to_add, lambda id_: item.link(_find(subscription, id_)))
        return structures.SetTriggeringResponse(add_results=added, remove_results=removed)

    def _delete(
        self, session: Session, request: structures.DeleteMonitoredItemsRequest, _now: ClockTimes
    ) -> Structure | None:
        response = structures.DeleteMonitoredItemsResponse()
        turns = self._delete_each(session, request, response)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _delete_each(
        self,
        session: Session,
        request: structures.DeleteMonitoredItemsRequest,
        response: structures.DeleteMonitoredItemsResponse,
    ) -> Iterator[None]:
        """Delete the items and fill in `response`."""
        results: list[int] = []

        def delete(subscription: Subscription, id_: int) -> None:
            results.extend(
                collect_statuses(
                    (id_,),
                    lambda item_id: self._subscriptions.remove(subscription, _find(subscription, item_id)),
                )
            )

        yield from self._do_each(session, request.subscription_id, request.monitored_item_ids, delete)
        response.results = results

    def _interval_ns(self, subscription: Subscription, requested_ms: float, shortest_ns: int) -> int:
        """Return the revised sampling interval, at least `shortest_ns`.

        A negative request means the publishing interval.
        """
        if math.isnan(requested_ms) or requested_ms < 0:
            requested_ns = subscription.settings.interval_ns
        else:
            requested_ns = int(min(requested_ms * 1e6, self._subscriptions.limits.sampling_max_ns))
        return max(requested_ns, shortest_ns)


def _find(subscription: Subscription, id_: int) -> MonitoredItem:
    item = subscription.items.get(id_)
    if item is None:
        raise SubscriptionError(StatusCode.BadMonitoredItemIdInvalid)
    return item


def _times(requested: int) -> int:
    if not 0 <= requested < len(TIMES):
        raise ServiceError(StatusCode.BadTimestampsToReturnInvalid)
    return TIMES[requested]


def _mode(requested: int) -> MonitoringMode:
    if requested not in MonitoringMode._value2member_map_:
        raise SubscriptionError(StatusCode.BadMonitoringModeInvalid)
    return MonitoringMode(requested)


def _check_count(items: Sequence[object]) -> None:
    if not items:
        raise ServiceError(StatusCode.BadNothingToDo)
    if len(items) > ITEMS_MAX:
        raise ServiceError(StatusCode.BadTooManyOperations)


def _filter(requested: object, monitored: MonitoredSource) -> DataFilter:
    if requested is None:
        return EVERY_CHANGE
    if not isinstance(requested, structures.DataChangeFilter):
        raise SubscriptionError(StatusCode.BadMonitoredItemFilterUnsupported)
    return data_filter(
        requested.trigger,
        requested.deadband_type,
        requested.deadband_value,
        kind=monitored.kind,
        value_range=monitored.value_range,
    )
