"""The HistoryRead service (Part 4, 5.11.3; Part 11, 6.5): raw values, values at times,
aggregates and events.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import Any, Final

from drivers.opcua import structures
from drivers.opcua.browsing import check_count
from drivers.opcua.events.event_items import EventFilter
from drivers.opcua.events.event_monitoring import notifier_device
from drivers.opcua.history.aggregates import (
    ANY_TYPE_AGGREGATES,
    Intervals,
    find_aggregate,
    interpolate_at,
    no_data,
)
from drivers.opcua.history.continuation import ContinuationPoints, RemainingHistory
from drivers.opcua.history.past_events import PastEvent, read_events
from drivers.opcua.history.past_values import HistoryReader, Tag, row_time, time_of
from drivers.opcua.history.raw_values import VALUES_MAX, ValuePage, read_raw
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.services import Service, ServiceError, ServiceSet, Session
from drivers.opcua.structures import Structure
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId
from gateway.aio.environment import current_environment
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.driver import PastValues
from gateway.core.point import Point, ValueType
from gateway.core.role import Role
from gateway.core.samples import Gap, GapReason, Sample
from gateway.core.tasks import Launch
from gateway.pipeline.journal.buckets import Spans, Track

# Limit (OPC UA): Nodes in one HistoryRead request to the server.
# Beyond: `BadTooManyOperations`.
NODES_MAX: Final = 100
"""Maximum number of nodes in one request."""

SPANS_MAX: Final = 10_000
READS_IN_PROGRESS_MAX: Final = 20
_NUMERIC: Final = range(BuiltInType.BOOLEAN, BuiltInType.STRING)
_SOURCE, _SERVER, _NEITHER = 0, 1, 3  # TimestampsToReturn

READS: Final = QueueLimit(
    noun="opcua_server_history_reads",
    unit="reads",
    what="client history reads in progress",
    beyond="further reads are rejected",
    lost="refused",
    labels=("server",),
)


class HistoryReading(ServiceSet):
    """The HistoryRead service of a server."""

    def __init__(
        self, space: AddressSpace, *, launch: Launch, flush_events: Callable[[], None] = lambda: None
    ) -> None:
        """`flush_events()` writes the pending events to the journal, so that a read includes them."""
        self._flush_events: Final = flush_events
        self._space: Final = space
        self._launch: Final = launch
        self._history: PastValues | None = None
        self._points: Final = ContinuationPoints(current_environment().random_bytes)
        self._in_progress = 0
        self._rejected = 0

    def recall_from(self, history: PastValues) -> None:
        """Set the source of historical values."""
        self._history = history

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """The handler for each request type."""
        return {structures.HistoryReadRequest: self.read}

    # it has none
    def session_closed(self, session: Session, *, delete_subscriptions: bool) -> None:  # noqa: ARG002
        """Discard the continuation points of a closed session."""
        self._points.discard_session(session)

    def level(self) -> QueueLevel:
        """Return the number of reads in progress and its limit."""
        return READS.at(self._in_progress, READS_IN_PROGRESS_MAX, self._rejected)

    def read(self, session: Session, request: structures.HistoryReadRequest, now_ns: int) -> Structure | None:
        """Handle HistoryRead. The journal is read in a background task, which sends the response."""
        if not 0 <= request.timestamps_to_return < _NEITHER:
            raise ServiceError(StatusCode.BadTimestampsToReturnInvalid)
        check_count(len(request.nodes_to_read), NODES_MAX)
        if request.release_continuation_points:
            return structures.HistoryReadResponse(
                results=[self._release(session, item) for item in request.nodes_to_read]
            )
        if self._in_progress >= READS_IN_PROGRESS_MAX:
            self._rejected += 1
            raise ServiceError(StatusCode.BadTooManyOperations, f"{self._in_progress} reads are in progress")
        self._in_progress += 1
        self._launch("opcua history", self._read(session, request, now_ns))
        return None

    def _release(self, session: Session, item: structures.HistoryReadValueId) -> structures.HistoryReadResult:
        try:
            self._points.pop(session, item.continuation_point or b"", item.node_id)
        except SubscriptionError as error:
            return structures.HistoryReadResult(status_code=error.status)
        return structures.HistoryReadResult()

    async def _read(self, session: Session, request: structures.HistoryReadRequest, now_ns: int) -> None:
        results: list[structures.HistoryReadResult] = []
        outcome: Structure | ServiceError = ServiceError(StatusCode.BadInternalError)
        try:
            details = request.history_read_details
            read_values = (
                None
                if isinstance(details, structures.ReadEventDetails)
                else self._value_reader(details, now_ns)
            )
            for index, item in enumerate(request.nodes_to_read):
                data: structures.HistoryData | structures.HistoryEvent
                try:
                    if read_values is None:
                        data, rest = await self._events(session, details, item, now_ns)
                    else:
                        data, rest = await self._values(session, request, item, partial(read_values, index))
                    issued = {result.continuation_point for result in results}
                    point = None if rest is None else self._points.keep(session, rest, issued)
                except SubscriptionError as error:
                    results.append(structures.HistoryReadResult(status_code=error.status))
                else:
                    results.append(_result(data, point))
            outcome = structures.HistoryReadResponse(results=results)
        except SubscriptionError as error:
            outcome = ServiceError(error.status)
        finally:
            self._in_progress -= 1
            session.respond(request, outcome)

    async def _values(
        self,
        session: Session,
        request: structures.HistoryReadRequest,
        item: structures.HistoryReadValueId,
        read: Callable[[HistoryReader, Tag, NodeId, RemainingHistory | None], Coroutine[Any, Any, ValuePage]],
    ) -> tuple[structures.HistoryData, RemainingHistory | None]:
        tag = self._tag(item.node_id)
        assert self._history is not None  # otherwise `_tag` would have raised
        values, rest = await read(
            HistoryReader(self._history, tag), tag, item.node_id, self._take_continuation(session, item)
        )
        return structures.HistoryData(
            data_values=[_with_requested_times(value, request) for value in values]
        ), rest

    async def _events(
        self, session: Session, details: Any, item: structures.HistoryReadValueId, now_ns: int
    ) -> tuple[structures.HistoryEvent, RemainingHistory | None]:
        """Read the past events of a device, or all past events, depending on the node."""
        node, log = self._space.find(item.node_id), self._space.points.event_log
        if node is None:
            raise SubscriptionError(StatusCode.BadNodeIdUnknown)
        if not node.event_notifier or log is None or self._history is None:
            raise SubscriptionError(StatusCode.BadHistoryOperationUnsupported)
        events = EventFilter(details.filter, self._space.is_subtype)
        self._flush_events()
        device = notifier_device(item.node_id)
        sees_audit = session.role >= Role.ENGINEER

        def wants(past: PastEvent) -> bool:
            return (
                (not past.is_audit or sees_audit)
                and device in {"", past.event.origin}
                and events.matches(past.event)
            )

        past = HistoryReader(self._history, Tag(log.device, log.points[0].tag, BuiltInType.BYTE_STRING))
        matching, rest = await read_events(
            past, item.node_id, details, self._take_continuation(session, item), wants, now_ns
        )
        fields = [structures.HistoryEventFieldList(event_fields=events.fields(event)) for event in matching]
        return structures.HistoryEvent(events=fields), rest

    def _take_continuation(
        self, session: Session, item: structures.HistoryReadValueId
    ) -> RemainingHistory | None:
        point = item.continuation_point
        return self._points.pop(session, point, item.node_id) if point else None

    def _tag(self, node_id: NodeId) -> Tag:
        if self._space.find(node_id) is None:
            raise SubscriptionError(StatusCode.BadNodeIdUnknown)
        point = self._space.point(node_id)
        if point is None or self._history is None or not self._space.points.has_history(point):
            raise SubscriptionError(StatusCode.BadHistoryOperationUnsupported)
        return Tag(point.point.device, point.point.tag, point.kind, point.point.type is ValueType.FLOAT)

    def _value_reader(
        self, details: object, now_ns: int
    ) -> Callable[[int, HistoryReader, Tag, NodeId, RemainingHistory | None], Coroutine[Any, Any, ValuePage]]:
        if isinstance(details, structures.ReadRawModifiedDetails) and not details.is_read_modified:
            return lambda _index, past, _tag, node, rest: read_raw(past, node, details, rest, now_ns)
        if isinstance(details, structures.ReadAtTimeDetails):
            return lambda _index, past, _tag, _node, _rest: _at_times(past, details, now_ns)
        if isinstance(details, structures.ReadProcessedDetails):
            return lambda place, past, tag, _node, _rest: _read_processed(past, tag, details, place, now_ns)
        raise SubscriptionError(StatusCode.BadHistoryOperationUnsupported)


async def _at_times(past: HistoryReader, details: structures.ReadAtTimeDetails, now_ns: int) -> ValuePage:
    """Return the value in effect at each requested time.

    Between two recorded values, that is the earlier one.
    """
    times = [at_ns or 0 for at_ns in details.req_times]
    if not times or len(times) > VALUES_MAX:
        raise SubscriptionError(StatusCode.BadInvalidTimestampArgument)
    ordered = sorted(set(times))
    current = await past.before(ordered[0])
    latest: dict[int, Sample | Gap] = {}  # by requested time: the last row since the time before it
    async for rows in past.pages(ordered[0], min(ordered[-1] + 1, now_ns)):
        for row in rows:
            at_ns = ordered[bisect_left(ordered, row_time(row))]
            if at_ns not in latest or row_time(row) >= row_time(latest[at_ns]):
                latest[at_ns] = row
    results: dict[int, DataValue] = {}
    for at_ns in ordered:
        if at_ns in latest:
            current = past.value(latest[at_ns])
        is_recorded = current is not None and time_of(current) == at_ns
        results[at_ns] = current if current is not None and is_recorded else interpolate_at(current, at_ns)
        if at_ns > now_ns:
            results[at_ns] = no_data(at_ns)
    return ValuePage([results[at_ns] for at_ns in times])


async def _read_processed(
    past: HistoryReader, tag: Tag, details: structures.ReadProcessedDetails, index: int, now_ns: int
) -> ValuePage:
    if index >= len(details.aggregate_type):
        raise SubscriptionError(StatusCode.BadAggregateListMismatch)
    if details.start_time is None or details.end_time is None or details.start_time == details.end_time:
        raise SubscriptionError(StatusCode.BadHistoryOperationInvalid)
    aggregate = find_aggregate(details.aggregate_type[index])
    if aggregate is None:
        raise SubscriptionError(StatusCode.BadAggregateNotSupported)
    if tag.type not in _NUMERIC and details.aggregate_type[index].identifier not in ANY_TYPE_AGGREGATES:
        raise SubscriptionError(StatusCode.BadAggregateInvalidInputs)
    from_ns, to_ns = sorted((details.start_time, details.end_time))
    every_ns = int(details.processing_interval * 1e6) if details.processing_interval > 0 else to_ns - from_ns
    if every_ns <= 0 or (to_ns - from_ns) / every_ns > SPANS_MAX:
        raise SubscriptionError(StatusCode.BadInvalidArgument)
    point = Point(device=tag.device, tag=tag.tag, type=ValueType.FLOAT)  # only its name is used
    intervals = Intervals(Spans(from_ns, to_ns, every_ns), point, past.value)
    if from_ns < now_ns:
        await _feed(intervals.track, past, from_ns, min(to_ns, now_ns), now_ns)
    results = [aggregate(intervals.interval(index, now_ns)) for index in range(intervals.spans.count)]
    return ValuePage(results if details.start_time < details.end_time else results[::-1])


async def _feed(track: Track, past: HistoryReader, from_ns: int, to_ns: int, now_ns: int) -> None:
    """Add the values of a time range and its bounding values. Only one page is in memory at a time."""
    for row in await past.latest_rows(0, from_ns, 1):
        if isinstance(row, Sample):
            track.start(row)
    async for rows in past.pages(from_ns, to_ns):
        for row in rows:
            _add(track, row)
    if (following := await past.next_row(to_ns, now_ns)) is not None:
        _add(track, following)


def _add(track: Track, row: Sample | Gap) -> None:
    if isinstance(row, Sample):
        track.add_sample(row)
    elif row.why is not GapReason.STEPPED:  # the track detects a clock step from the values
        track.hold_until(row.from_ns)


def _result(
    data: structures.HistoryData | structures.HistoryEvent, point: bytes | None
) -> structures.HistoryReadResult:
    is_empty = not (data.events if isinstance(data, structures.HistoryEvent) else data.data_values)
    return structures.HistoryReadResult(
        status_code=StatusCode.GoodNoData if is_empty and point is None else StatusCode.Good,
        history_data=data,
        continuation_point=point,
    )


def _with_requested_times(value: DataValue, request: structures.HistoryReadRequest) -> DataValue:
    """Return the value with only the timestamps that the client requested."""
    if request.timestamps_to_return == _SOURCE:
        return value._replace(server_time_ns=None)
    return value._replace(source_time_ns=None) if request.timestamps_to_return == _SERVER else value
