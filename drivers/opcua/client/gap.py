"""After an outage: what the server's history has of the time in between, each value and each event once."""

from __future__ import annotations

import asyncio
import datetime
import logging
import math
from collections.abc import Iterable, Sequence
from typing import Any, Final

from asyncua import ua

from drivers.opcua import structures
from drivers.opcua.client.event_items import events_of
from drivers.opcua.client.intake import TIME_MAX_NS, Intake
from drivers.opcua.client.items import Item, tag_list
from drivers.opcua.client.monitoring import Monitoring
from drivers.opcua.client.session import ServerSession, library_id
from drivers.opcua.client.span import Mark, Span, after, before, mark_of
from drivers.opcua.wire.status_codes import BAD, StatusCode
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.batch import Cause
from gateway.core.clock import Clock
from gateway.pipeline.translate.payload import rfc3339

LIMIT: Final = NodeId(0, 12165)  # MaxNodesPerHistoryReadData
PAGE: Final = 1000  # values of one node in an answer
NODES: Final = 50  # in a request: an answer has at most 50,000 values
LIVE_WAITS_NS: Final = 5_000_000_000  # for the past, so that most of it comes in order
BUSY_S: Final = 1.0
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
LOOKS_S: Final = (1.0, 5.0, 30.0)  # pauses before looking again for what the history did not have yet
LONG_NS: Final = 60_000_000_000  # a time of which a history should have something
BEYOND_NS: Final = 1_000_000_000  # the end of a span, to see that the history has it
_log = logging.getLogger("gateway.link")
_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_LAST_US: Final = 253_402_300_799_000_000  # of the year 9999, where Python's times end
_DAY_NS: Final = 86_400_000_000_000


class _Place:
    """Where reading one span of one tag is."""

    def __init__(self, item: Item, span: Span) -> None:
        self.item: Final = item
        self.span: Final = span
        self.begin_ns = int(span.begin.time_ns)
        self.asked_ns = (0, 0)  # from when to when; the same for all pages of a continuation point
        self.point: bytes | None = None  # where the next page begins
        self.newest = span.begin  # that was found
        self.page_end: Mark | None = None  # the last value of the page before
        self.is_alone = False  # asked for without others, which begin earlier

    def passes(self, known: Sequence[DataValue]) -> bool:
        """Whether there is more behind a page with nothing new: others were asked for from earlier on."""
        before, self.page_end = self.page_end, mark_of(known[-1]) if known else None
        if self.point and self.page_end != before:
            return True
        self.point = None
        was_alone, self.is_alone = self.is_alone, True
        return not was_alone  # else it repeats

    def go_on(self) -> _Place:
        """After what was found, without a continuation point."""
        self.point = None
        self.begin_ns = int(self.newest.time_ns)
        return self


class GapReader:
    """Of one session. Live values wait at the server for a while, then they go first."""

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
        self._places = [_Place(item, span) for item in items if item.node for span in item.gaps]
        self._limit = 0
        self._end_ns = 0  # after everything that the server has
        self._refused: set[Span] = set()  # in the last request
        self._tries = 0  # in which the server refused everything
        self._holes: Final[dict[Span, tuple[str, float, float]]] = {}  # of which the history has nothing

    async def begin(self) -> None:
        """What can be read soon."""
        end_ns = self._clock.monotonic_ns() + LIVE_WAITS_NS
        while self._places and self._clock.monotonic_ns() < end_ns and not self._tries:
            await self._read_pages()

    async def finish(self) -> None:
        """The rest, and what the history did not have yet when the first values came live."""
        while self._places:
            await self._read_pages()
        for pause_s in LOOKS_S:
            await asyncio.sleep(pause_s)
            self._places = [_Place(item, span) for item, span in self._open_spans()]
            self._tries = 0
            while self._places:
                await self._read_pages()
        for item, span in self._open_spans():
            if span not in self._refused:  # else the next session reads it
                item.gaps.remove(span)
        self._say_holes()

    def _note_hole(self, item: Item, span: Span, found: Sequence[DataValue]) -> None:
        """A history that has not even the value before the span begins later, or nobody records it."""
        first_ns = mark_of(found[0]).time_ns if found else span.end.time_ns if span.end else math.inf
        is_hole = span.begin.value is not None and LONG_NS < first_ns - span.begin.time_ns < math.inf
        if is_hole:
            self._holes[span] = item.point.name, span.begin.time_ns, first_ns
        else:
            self._holes.pop(span, None)

    def _say_holes(self) -> None:
        """Once for all tags."""
        if self._holes:
            names, begins, ends = zip(*self._holes.values(), strict=True)
            _log.warning(
                "server's history has nothing of a time without connection",
                extra={
                    "link": self._intake.link,
                    "tags": tag_list(dict.fromkeys(names, "")),
                    "from": rfc3339(int(min(begins))),
                    "until": rfc3339(int(max(ends))),
                },
            )

    def _open_spans(self) -> list[tuple[Item, Span]]:
        """Those of which nobody knows whether something is missing."""
        return [(item, span) for item in self._items if item.node for span in item.gaps if span.end]

    async def _read_pages(self) -> None:
        """The next page of each."""
        if self._tries:
            await asyncio.sleep(BUSY_S)
        if not self._end_ns:
            self._limit = min(NODES, await self._session.read_number(LIMIT) or NODES)
            server_ns = await self._session.read_time()  # perhaps far ahead of ours
            self._end_ns = max(self._clock.wall_ns(), server_ns) + _DAY_NS
        self._places = [place for place in self._places if place.item.node]  # a node can disappear
        left: list[_Place] = []
        refused: list[_Place] = []  # a server has few continuation points, or much else to do
        for together in _groups(self._places, self._clock.wall_ns()):
            is_event = bool(together[0].item.events)
            ask = self._ask_events if is_event else self._ask_values
            try:
                results = await self._session.ask_all(
                    "history", together, ask, 1 if is_event else self._limit
                )
            except ua.UaStatusCodeError as error:
                results = [structures.HistoryReadResult(status_code=error.code)] * len(together)
            for place, result in zip(together, results, strict=True):
                if isinstance(result.history_data, structures.HistoryData):
                    values = result.history_data.data_values
                    await self._monitoring.learn_types((place.item, data) for data in values)
            await self._monitoring.room()
            for place, result in zip(together, results, strict=True):
                if result.status_code & BAD and result.status_code not in _NO_HISTORY:
                    refused.append(place.go_on())
                    continue
                is_over, is_more = self._take(place, result)
                if is_more:
                    left.append(place)
                elif is_over and place.span in place.item.gaps:
                    place.item.gaps.remove(place.span)
        if len(refused) < len(self._places):
            self._tries = 0
        elif refused:
            self._tries += 1
        self._refused = {place.span for place in refused}
        self._places = left + refused if self._tries < TRIES_MAX else left

    def _take(self, place: _Place, result: Any) -> tuple[bool, bool]:
        """One page. Whether nothing can be missing any more, and whether there is another page."""
        item, span = place.item, place.span
        if span not in item.gaps:
            return True, False  # what came live meanwhile has everything from there on
        data = result.history_data
        if data is None and (not result.status_code & BAD or result.status_code == StatusCode.BadNoData):
            data = structures.HistoryData()  # empty for now
        if isinstance(data, structures.HistoryEvent):
            found = [one for _, one in events_of([(item, one) for one in data.events])[0]]
        elif isinstance(data, structures.HistoryData):
            found = [one for one in data.data_values if 0 < (one.source_time_ns or 0) < TIME_MAX_NS]
        else:
            return True, False
        if not span.has_past and not item.events:
            self._note_hole(item, span, found)
        # Several can have one time. Which events of it were seen, the tag knows.
        new = after(found, place.newest, is_known=not place.point and not item.seen)
        place.point = result.continuation_point
        is_reached = span.is_reached(found)
        # Some servers end with a full page and no point.
        is_more = (bool(place.point) or len(found) >= PAGE) and not is_reached
        is_more = is_more and (bool(new) or place.passes(found))
        if new:
            place.newest = mark_of(new[-1])
        if not place.point:
            place.go_on()
        if span.end is not None:
            new = before(new, span.end)
        elif not item.events:
            held = self._intake.take_back(item)
            if held is not None:
                new.insert(0, held)
            if new:
                self._intake.hold(item, new.pop())
        if new:
            span.begin, span.has_past = mark_of(new[-1]), True
            self._intake.take([(item, one) for one in new], Cause.HISTORY)
            if span.end is None:
                item.note_time(new[-1])
        return is_reached or bool(item.events), is_more

    async def _ask_values(self, places: Sequence[_Place]) -> Sequence[Any]:
        begin_ns, end_ns = self._times(places)
        details = ua.ReadRawModifiedDetails(
            IsReadModified=False,
            StartTime=_library_time(begin_ns),
            EndTime=_library_time(end_ns),
            NumValuesPerNode=PAGE,
            ReturnBounds=False,
        )
        return await self._ask(places, details)

    async def _ask_events(self, places: Sequence[_Place]) -> Sequence[Any]:
        begin_ns, end_ns = self._times(places)
        details = ua.ReadEventDetails(
            NumValuesPerNode=PAGE,
            StartTime=_library_time(begin_ns),
            EndTime=_library_time(end_ns),
            Filter=self._monitoring.filter_of(places[0].item),
        )
        return await self._ask(places, details)

    def _times(self, places: Sequence[_Place]) -> tuple[int, int]:
        """From when to when."""
        if places[0].point:
            return places[0].asked_ns
        ends = [one.span.end.time_ns + BEYOND_NS if one.span.end else self._end_ns for one in places]
        asked_ns = min(place.begin_ns for place in places), int(min(max(ends), self._end_ns))
        for place in places:
            place.asked_ns = asked_ns
        return asked_ns

    async def _ask(self, places: Sequence[_Place], details: Any) -> Sequence[Any]:
        request: Any = ua.HistoryReadRequest()
        request.Parameters.HistoryReadDetails = details
        request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Source
        request.Parameters.ReleaseContinuationPoints = False
        request.Parameters.NodesToRead = [
            ua.HistoryReadValueId(NodeId=library_id(place.item.node), ContinuationPoint=place.point)
            for place in places
            if place.item.node is not None
        ]
        results: Sequence[Any] = (await self._session.ask(request)).results
        return results


def _groups(places: Iterable[_Place], now_ns: int) -> Iterable[list[_Place]]:
    """Those that begin at about the same time: a request has one time for all of its nodes.

    A tag that has not changed for a year would otherwise have the year read of all others.
    """
    groups: dict[object, list[_Place]] = {}
    for place in places:
        age = max(0, now_ns - place.begin_ns).bit_length()
        key = place.asked_ns if place.point else (age, place.span.end is None)
        groups.setdefault(place if place.item.events or place.is_alone else key, []).append(place)
    return groups.values()


def _library_time(time_ns: int) -> datetime.datetime:
    return _EPOCH + datetime.timedelta(microseconds=min(time_ns // 1000, _LAST_US))
