"""Backfill an outage from the server's history, delivering each value and event exactly once."""

from __future__ import annotations

import asyncio
import datetime
import logging
import math
from collections.abc import Iterable, Sequence
from typing import Any, Final

from asyncua import ua

from drivers.opcua import structures
from drivers.opcua.client.connection.session import ServerSession, library_id
from drivers.opcua.client.items import Item, tag_list
from drivers.opcua.client.receiving.event_items import convert_events
from drivers.opcua.client.receiving.intake import TIME_MAX_NS, Intake
from drivers.opcua.client.receiving.monitoring import Monitoring
from drivers.opcua.client.span import Mark, Span, mark_of, values_after, values_before
from drivers.opcua.wire.status_codes import BAD, StatusCode
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.batch import BatchCause
from gateway.core.clock import Clock
from gateway.pipeline.translate.payload import rfc3339

MAX_NODES_NODE_ID: Final = NodeId(0, 12165)  # MaxNodesPerHistoryReadData
PAGE_SIZE: Final = 1000  # values per node in one response
NODES_PER_REQUEST: Final = 50  # nodes per request, so that a response has at most 50,000 values
# how long live values wait for the backfill, so that most values arrive in order
LIVE_DELAY_NS: Final = 5_000_000_000
BUSY_RETRY_S: Final = 1.0
TRIES_MAX: Final = 10
_NO_HISTORY: Final = frozenset(
    {
        StatusCode.BadHistoryOperationUnsupported,
        StatusCode.BadHistoryOperationInvalid,
        StatusCode.BadServiceUnsupported,
        StatusCode.BadNotSupported,
        StatusCode.BadNotImplemented,
        StatusCode.BadUserAccessDenied,
        StatusCode.BadNotReadable,
        StatusCode.BadNodeIdUnknown,
        StatusCode.BadNodeIdInvalid,
        StatusCode.BadNoData,
    }
)
RETRY_DELAYS_S: Final = (1.0, 5.0, 30.0)  # delays before retrying spans that the history did not cover yet
HOLE_MIN_NS: Final = 60_000_000_000  # a span this long without any history is reported as a hole
# read this far past the end of a span, to confirm that the history covers it
END_MARGIN_NS: Final = 1_000_000_000
_log = logging.getLogger("gateway.link")
_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_LAST_US: Final = 253_402_300_799_000_000  # end of the year 9999, the maximum of `datetime`
_DAY_NS: Final = 86_400_000_000_000


class _Cursor:
    """The read position in one missing span of one tag."""

    def __init__(self, item: Item, span: Span) -> None:
        self.item: Final = item
        self.span: Final = span
        self.begin_ns = int(span.begin.time_ns)
        self.requested_range_ns = (
            0,
            0,
        )  # the requested start and end; the same for all pages of a continuation point
        self.continuation_point: bytes | None = None  # continuation point for the next page
        self.newest = span.begin  # the newest value read so far
        self.page_end: Mark | None = None  # the last value of the previous page
        self.is_alone = False  # request it separately from nodes whose spans start earlier

    def should_continue(self, page: Sequence[DataValue]) -> bool:
        """Return whether to keep reading after a page with no new values.

        Such a page can occur because the request started earlier for the sake of other nodes.
        """
        before, self.page_end = self.page_end, mark_of(page[-1]) if page else None
        if self.continuation_point and self.page_end != before:
            return True
        self.continuation_point = None
        was_alone, self.is_alone = self.is_alone, True
        return not was_alone  # if it was already read alone, the server is repeating itself

    def resume_from_newest(self) -> _Cursor:
        """Restart from the newest value read, without a continuation point. Return this cursor."""
        self.continuation_point = None
        self.begin_ns = int(self.newest.time_ns)
        return self


class GapReader:
    """Reads the missing spans from the server's history in one session.

    Live values are left queued on the server for a short time; after that they take priority.
    """

    def __init__(
        self,
        session: ServerSession,
        items: Sequence[Item],
        intake: Intake,
        monitoring: Monitoring,
        clock: Clock,
    ) -> None:
        self._session: Final = session
        self._intake: Final = intake
        self._monitoring: Final = monitoring
        self._clock: Final = clock
        self._items: Final = items
        self._cursors = [_Cursor(item, span) for item in items if item.node for span in item.gaps]
        self._limit = 0
        self._end_ns = 0  # a time later than any value on the server
        self._rejected: set[Span] = set()  # spans that the server rejected in the last round
        self._tries = 0  # consecutive rounds in which the server rejected every span
        self._holes: Final[dict[Span, tuple[str, float, float]]] = {}  # spans missing from the history

    async def start(self) -> None:
        """Read as much history as possible during the short time that live values are held back."""
        end_ns = self._clock.monotonic_ns() + LIVE_DELAY_NS
        while self._cursors and self._clock.monotonic_ns() < end_ns and not self._tries:
            await self._read_pages()

    async def finish(self) -> None:
        """Read the remaining history, then retry spans that it did not cover yet when live values started."""
        while self._cursors:
            await self._read_pages()
        for pause_s in RETRY_DELAYS_S:
            await asyncio.sleep(pause_s)
            self._cursors = [_Cursor(item, span) for item, span in self._open_spans()]
            self._tries = 0
            while self._cursors:
                await self._read_pages()
        for item, span in self._open_spans():
            if span not in self._rejected:  # a rejected span is kept for the next session
                item.gaps.remove(span)
        self._log_holes()

    def _record_hole(self, item: Item, span: Span, values: Sequence[DataValue]) -> None:
        """Record a hole if the history lacks even the value before the span: it starts later or is not
        recorded.
        """
        first_ns = mark_of(values[0]).time_ns if values else span.end.time_ns if span.end else math.inf
        is_hole = span.begin.value is not None and HOLE_MIN_NS < first_ns - span.begin.time_ns < math.inf
        if is_hole:
            self._holes[span] = item.point.name, span.begin.time_ns, first_ns
        else:
            self._holes.pop(span, None)

    def _log_holes(self) -> None:
        """Log one warning for the holes of all tags."""
        if self._holes:
            names, begins, ends = zip(*self._holes.values(), strict=True)
            _log.warning(
                "the server's history does not cover an outage",
                extra={
                    "link": self._intake.link,
                    "tags": tag_list(dict.fromkeys(names, "")),
                    "from": rfc3339(int(min(begins))),
                    "until": rfc3339(int(max(ends))),
                },
            )

    def _open_spans(self) -> list[tuple[Item, Span]]:
        """Return the spans with a known end that may still have missing values."""
        return [(item, span) for item in self._items if item.node for span in item.gaps if span.end]

    async def _read_pages(self) -> None:
        """Read the next page of each span."""
        if self._tries:
            await asyncio.sleep(BUSY_RETRY_S)
        if not self._end_ns:
            self._limit = min(
                NODES_PER_REQUEST, await self._session.read_number(MAX_NODES_NODE_ID) or NODES_PER_REQUEST
            )
            server_ns = await self._session.read_time()  # may be far ahead of the gateway's clock
            self._end_ns = max(self._clock.wall_ns(), server_ns) + _DAY_NS
        self._cursors = [cursor for cursor in self._cursors if cursor.item.node]  # a node can disappear
        unfinished: list[_Cursor] = []
        rejected: list[_Cursor] = []  # the server may be busy or out of continuation points
        for group in _groups(self._cursors, self._clock.wall_ns()):
            is_event = bool(group[0].item.events)
            request_page = self._request_events if is_event else self._request_values
            try:
                results = await self._session.send_batched(
                    "history", group, request_page, 1 if is_event else self._limit
                )
            except ua.UaStatusCodeError as error:
                results = [structures.HistoryReadResult(status_code=error.code)] * len(group)
            for cursor, result in zip(group, results, strict=True):
                if isinstance(result.history_data, structures.HistoryData):
                    values = result.history_data.data_values
                    await self._monitoring.learn_types((cursor.item, data) for data in values)
            await self._monitoring.wait_for_storage()
            for cursor, result in zip(group, results, strict=True):
                if result.status_code & BAD and result.status_code not in _NO_HISTORY:
                    rejected.append(cursor.resume_from_newest())
                    continue
                is_complete, is_more = self._handle_page(cursor, result)
                if is_more:
                    unfinished.append(cursor)
                elif is_complete and cursor.span in cursor.item.gaps:
                    cursor.item.gaps.remove(cursor.span)
        if len(rejected) < len(self._cursors):
            self._tries = 0
        elif rejected:
            self._tries += 1
        self._rejected = {cursor.span for cursor in rejected}
        self._cursors = unfinished + rejected if self._tries < TRIES_MAX else unfinished

    def _handle_page(self, cursor: _Cursor, result: Any) -> tuple[bool, bool]:
        """Process one page. Return whether the span is complete, and whether there is another page."""
        item, span = cursor.item, cursor.span
        if span not in item.gaps:
            return True, False  # live values have covered the span in the meantime
        data = result.history_data
        if data is None and (not result.status_code & BAD or result.status_code == StatusCode.BadNoData):
            data = structures.HistoryData()  # no data yet
        if isinstance(data, structures.HistoryEvent):
            values = [
                data_value for _, data_value in convert_events([(item, event) for event in data.events])[0]
            ]
        elif isinstance(data, structures.HistoryData):
            values = [
                data_value
                for data_value in data.data_values
                if 0 < (data_value.source_time_ns or 0) < TIME_MAX_NS
            ]
        else:
            return True, False
        if not span.has_history and not item.events:
            self._record_hole(item, span, values)
        # Several values can share a timestamp. For events, the tag tracks which ones it has seen.
        new = values_after(values, cursor.newest, is_known=not cursor.continuation_point and not item.seen)
        cursor.continuation_point = result.continuation_point
        is_reached = span.is_reached(values)
        # Some servers return a full page without a continuation point although more values follow.
        is_more = (bool(cursor.continuation_point) or len(values) >= PAGE_SIZE) and not is_reached
        is_more = is_more and (bool(new) or cursor.should_continue(values))
        if new:
            cursor.newest = mark_of(new[-1])
        if not cursor.continuation_point:
            cursor.resume_from_newest()
        if span.end is not None:
            new = values_before(new, span.end)
        elif not item.events:
            held_value = self._intake.pop_held(item)
            if held_value is not None:
                new.insert(0, held_value)
            if new:
                self._intake.hold(item, new.pop())
        if new:
            span.begin, span.has_history = mark_of(new[-1]), True
            self._intake.accept([(item, data_value) for data_value in new], BatchCause.HISTORY)
            if span.end is None:
                item.record_time(new[-1])
        return is_reached or bool(item.events), is_more

    async def _request_values(self, cursors: Sequence[_Cursor]) -> Sequence[Any]:
        begin_ns, end_ns = self._time_range(cursors)
        details = ua.ReadRawModifiedDetails(
            IsReadModified=False,
            StartTime=_library_time(begin_ns),
            EndTime=_library_time(end_ns),
            NumValuesPerNode=PAGE_SIZE,
            ReturnBounds=False,
        )
        return await self._request_history(cursors, details)

    async def _request_events(self, cursors: Sequence[_Cursor]) -> Sequence[Any]:
        begin_ns, end_ns = self._time_range(cursors)
        details = ua.ReadEventDetails(
            NumValuesPerNode=PAGE_SIZE,
            StartTime=_library_time(begin_ns),
            EndTime=_library_time(end_ns),
            Filter=self._monitoring.event_filter(cursors[0].item),
        )
        return await self._request_history(cursors, details)

    def _time_range(self, cursors: Sequence[_Cursor]) -> tuple[int, int]:
        """Return the start and end time to request for a group of spans."""
        if cursors[0].continuation_point:
            return cursors[0].requested_range_ns
        ends = [
            cursor.span.end.time_ns + END_MARGIN_NS if cursor.span.end else self._end_ns for cursor in cursors
        ]
        time_range_ns = min(cursor.begin_ns for cursor in cursors), int(min(max(ends), self._end_ns))
        for cursor in cursors:
            cursor.requested_range_ns = time_range_ns
        return time_range_ns

    async def _request_history(self, cursors: Sequence[_Cursor], details: Any) -> Sequence[Any]:
        request: Any = ua.HistoryReadRequest()
        request.Parameters.HistoryReadDetails = details
        request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Source
        request.Parameters.ReleaseContinuationPoints = False
        request.Parameters.NodesToRead = [
            ua.HistoryReadValueId(
                NodeId=library_id(cursor.item.node), ContinuationPoint=cursor.continuation_point
            )
            for cursor in cursors
            if cursor.item.node is not None
        ]
        results: Sequence[Any] = (await self._session.send(request)).results
        return results


def _groups(cursors: Iterable[_Cursor], now_ns: int) -> Iterable[list[_Cursor]]:
    """Group spans that start at about the same time, because a request has one time range for all its nodes.

    Otherwise, a tag that has not changed for a year would cause a year of history to be read for all other
    tags.
    """
    groups: dict[object, list[_Cursor]] = {}
    for cursor in cursors:
        age = max(0, now_ns - cursor.begin_ns).bit_length()
        key = cursor.requested_range_ns if cursor.continuation_point else (age, cursor.span.end is None)
        groups.setdefault(cursor if cursor.item.events or cursor.is_alone else key, []).append(cursor)
    return groups.values()


def _library_time(time_ns: int) -> datetime.datetime:
    return _EPOCH + datetime.timedelta(microseconds=min(time_ns // 1000, _LAST_US))
