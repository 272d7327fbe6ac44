"""Answers questions about the past from the journal's own segments, page by page, in bounded steps."""

from __future__ import annotations

import contextlib
import heapq
from collections import OrderedDict
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.core.errors import GatewayError, StorageError
from gateway.core.history import Bucket, Page, Question
from gateway.core.point import Point, ValueType
from gateway.core.samples import Gap, Key, Sample
from gateway.core.time_spans import OVER_TRUTH
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Damage
from gateway.disk.segment import Segment
from gateway.pipeline.journal.aggregation import (
    Item,
    LaneAggregation,
    around,
    first_epoch,
    last_sign,
    read_parts,
)
from gateway.pipeline.journal.boots import Boot
from gateway.pipeline.journal.buckets import Spans, Track
from gateway.pipeline.journal.codec import Layouts
from gateway.pipeline.journal.distinct import Distinct
from gateway.pipeline.journal.findings import FindingsByQuestion, PageKey
from gateway.pipeline.journal.lane_index import DECODED_MAX
from gateway.pipeline.journal.lane_scan import HistoryLane, LaneScan, SegmentGone
from gateway.pipeline.journal.parts import (
    Known,
    in_order,
    is_within_runs,
    merged_runs,
    off_gaps,
    recorded_since,
    touching,
)
from gateway.pipeline.journal.segment_index import Run, SegmentIndex

LIMIT_MAX: Final = 10_000  # rows of one page
PAGE_BYTES_MAX: Final = 32 << 20  # read for one page of raw values; with fewer rows it ends there
PAGES_AHEAD: Final = 8  # of aggregates, worked out in one pass
TRIES_MAX: Final = 5  # of one page, where segments are deleted or rewritten meanwhile
LAST_ROW: Final = 1 << 31  # above every row of a record
NOTHING: Final[Key] = (0, 0, -2)  # below everything

Pages: TypeAlias = "Generator[None, None, Page]"
"""Work in steps: each `next` reads a bounded piece; what it returns in the end is the page."""


class HistoryError(GatewayError):
    """A question that cannot be answered as it was asked."""


class RunningEpoch(msgspec.Struct, frozen=True):
    """What is known of the present: values of the running epoch hold until `wall_ns`; epoch 0: none runs."""

    wall_ns: int
    epoch: int


class Historian:
    """Made for one worker thread; what it reads is written meanwhile by others."""

    def __init__(
        self,
        lanes: Sequence[HistoryLane],
        *,
        filesystem: FileSystem,
        report: Callable[[str, Damage], None],
    ) -> None:
        """`report(lane, damage)` is told about damage, from the thread that reads."""
        self._lanes = lanes
        self._filesystem = filesystem
        self._report = report
        self._layouts = Layouts()  # of its own: the journal's belong to other threads
        self._findings = FindingsByQuestion()
        self._known_dates: OrderedDict[
            tuple[str, int], tuple[SegmentIndex, tuple[Boot, ...], SegmentIndex]
        ] = OrderedDict()

    def ask(self, question: Question, now: RunningEpoch) -> Pages:
        """One page. Raises `HistoryError` and `StorageError` from the steps."""
        if question.to_ns <= question.from_ns:
            raise HistoryError("the time asked for ends before it begins")
        if not 0 < question.limit <= LIMIT_MAX:
            raise HistoryError(f"limit: found {question.limit}, expected 1 to {LIMIT_MAX}")
        return self._guarded(question, now)

    def _guarded(self, question: Question, now: RunningEpoch) -> Pages:
        work = self._values if question.every_ns is None else self._buckets
        try:
            for _ in range(TRIES_MAX):
                with contextlib.suppress(SegmentGone):
                    page = yield from work(question, now)
                    if not page.after:
                        self._findings.forget(question.wanted)
                    return page
        except OSError as error:
            raise StorageError(f"{error.filename or 'history'}: cannot read: {error.strerror}") from error
        raise HistoryError("the journal changes faster than it can be read: ask again, or for less")

    def _scan(self, lane: HistoryLane, question: Question) -> LaneScan:
        return LaneScan(
            lane,
            filesystem=self._filesystem,
            layouts=self._layouts,
            wanted=question.wanted,
            picks=self._findings.of(question.wanted).picks,
            report=self._report,
            recorded_from_ns=question.recorded_from_ns,
        )

    # Raw values

    def _values(self, question: Question, now: RunningEpoch) -> Pages:
        after = _key(question.after)
        low, high = question.from_ns, question.to_ns
        known = yield from self._known()
        scans = [self._scan(lane, question) for lane in self._lanes]
        sources: list[Iterator[Item | None]] = [iter(off_gaps(merged_runs(known.values())))]
        for lane, scan in zip(self._lanes, scans, strict=True):
            recent = recorded_since(known[lane.name], question.recorded_from_ns)
            parts = touching(recent, low, high, after[:2])
            sources.append(read_parts(scan, parts, min(high, now.wall_ns)))
        rows: list[Sample | Gap] = []
        distinct = Distinct()
        reached = after
        merged = _Merged(sources, [None, *scans])
        with contextlib.closing(merged.items()) as items:
            for item in items:
                if item is None:
                    yield
                    reached = max(reached, merged.reached())
                    if sum(scan.bytes_read for scan in scans) >= PAGE_BYTES_MAX and reached > after:
                        return Page(rows=rows, after=_token(reached))
                    continue
                for row in distinct.take(item):
                    if row.key > after and _is_in(row, low, high):
                        if len(rows) == question.limit:
                            return Page(rows=rows, after=_token(rows[-1].key))
                        rows.append(row)
        return Page(rows=rows, after="")

    # Aggregates

    def _buckets(self, question: Question, now: RunningEpoch) -> Pages:
        every_ns = question.every_ns
        if every_ns is None or every_ns <= 0:
            raise HistoryError("every: expected a duration above 0")
        from_ns = question.from_ns
        if question.after:
            from_ns = _time(question.after)
            asked = Spans(question.from_ns, question.to_ns, every_ns, question.calendar)
            if not asked.from_ns < from_ns < asked.to_ns or asked.bounds(asked.index(from_ns))[0] != from_ns:
                raise HistoryError(f"after: found {question.after!r}, expected that of the answer before")
        findings = self._findings.of(question.wanted)
        key = PageKey(
            question.after, question.to_ns, every_ns, question.functions, question.limit, question.calendar
        )
        ready = findings.page(key, now.wall_ns)
        if ready is not None:
            return Page(rows=ready[0], after=ready[1])
        known = yield from self._known()
        whole = Spans(from_ns, question.to_ns, every_ns, question.calendar)
        scans = {lane.name: self._scan(lane, question) for lane in self._lanes}
        names: set[str] = set()
        for lane in self._lanes:
            for segment, places in around(known[lane.name], from_ns, question.to_ns):
                found = findings.names(segment, places)
                if found is None:
                    found = findings.note_names(segment, places, scans[lane.name].names(segment, places))
                    yield
                names |= found
        self._check(names)
        runs = merged_runs(known.values())
        if now.epoch in runs:  # a run that says nothing new still goes on
            runs[now.epoch] = Run(now.epoch, runs[now.epoch].first_ns, now.wall_ns)
        of_page = max(1, question.limit // max(1, len(names)))
        count = min(whole.count, of_page)
        if question.after and all(
            in_order(own, from_ns, question.to_ns) and is_within_runs(own, runs) for own in known.values()
        ):
            # Who asks for a second page wants them all: one pass is for several.
            count = _together(whole, of_page, runs)
        spans = Spans(from_ns, whole.bounds(count - 1)[1], every_ns, question.calendar)
        tracks: dict[str, Track] = {}
        for lane in self._lanes:
            yield from LaneAggregation(
                lane.name,
                scan=scans[lane.name],
                known=known[lane.name],
                spans=spans,
                upto_ns=question.to_ns,
                runs=runs,
                findings=findings,
                names=frozenset(names),
                functions=tuple([function.name for function in question.functions]),
                own_ns=question.own_ns,
                continues=question.continues or not question.own_ns,
            ).feed(tracks)
        _check_types(question, [track.point for track in tracks.values()])
        for track in tracks.values():
            if track.held is not None:
                track.hold_until(last_sign(track.held, runs))
        pages: dict[PageKey, tuple[Sequence[Bucket], str]] = {}
        after = question.after
        ordered = [track for _name, track in sorted(tracks.items()) if track.is_known or not question.own_ns]
        for first in range(0, count, of_page):
            last = min(first + of_page, count)
            end_ns = whole.bounds(last - 1)[1]
            told = [track for track in ordered if track.since_ns < end_ns or count <= of_page]
            rows = [track.bucket(index) for index in range(first, last) for track in told]
            key = msgspec.structs.replace(key, after=after)
            after = "" if last == whole.count else str(end_ns)
            pages[key] = rows, after
        own, after = pages.pop(next(iter(pages)))
        findings.note_pages(pages, now.wall_ns)
        return Page(rows=own, after=after)

    @staticmethod
    def _check(names: set[str]) -> None:
        if len(names) > LIMIT_MAX:
            raise HistoryError(f"{len(names)} points match, at most {LIMIT_MAX} are aggregated at once")

    def _dated(self, lane: HistoryLane, segment: Segment, places: SegmentIndex) -> SegmentIndex:
        """By the boots that are known now. Kept, since each question wants it of every segment."""
        if lane.boots is None:
            return places
        key, boots = (lane.name, segment.index), lane.boots.known
        known = self._known_dates.get(key)
        if known is not None and known[0] is places and known[1] is boots:
            return known[2]
        dated = places.dated(lane.boots.started_ns)
        if dated is places:
            self._known_dates.pop(key, None)
            return places
        self._known_dates[key] = places, boots, dated
        if len(self._known_dates) > DECODED_MAX:
            self._known_dates.popitem(last=False)
        return dated

    # What stands where

    def _known(self) -> Generator[None, None, dict[str, Known]]:
        """Every segment with its places. One of an older version is read for it, once."""
        found: dict[str, Known] = {}
        for lane in self._lanes:
            own: Known = []
            for segment in lane.log.segments():
                places = lane.places.of(segment)
                if places is None and segment.committed:
                    try:
                        places = lane.places.read(self._filesystem, segment)
                    except FileNotFoundError:
                        continue
                    yield
                if places is not None:
                    own.append((segment, self._dated(lane, segment, places)))
            found[lane.name] = own
            yield
        return found


def _check_types(question: Question, points: Sequence[Point]) -> None:
    """Reject a function of switches if none of the points is one."""
    if question.own_ns or question.after:
        return
    name = next((function.name for function in question.functions if function.name in OVER_TRUTH), None)
    if name is not None and points and all(point.type is not ValueType.BOOL for point in points):
        found = f"{name} of {points[0].name}, which is {points[0].type.value}"
        raise HistoryError(f"with: found {found}, expected what is true or false")


def _together(whole: Spans, of_page: int, runs: Mapping[int, Run]) -> int:
    """How many spans one pass is for: some pages, as long as what holds at their beginnings is of one run."""
    epoch, count = first_epoch(runs, whole.from_ns), of_page
    while epoch is not None and count < min(whole.count, of_page * PAGES_AHEAD):
        if first_epoch(runs, whole.bounds(count)[0]) != epoch:
            break
        count += of_page
    return min(count, whole.count)


class _Merged:
    """Items of all sources in the order of recording; None where one of them pauses."""

    def __init__(self, sources: Sequence[Iterator[Item | None]], scans: Sequence[LaneScan | None]) -> None:
        self._sources = sources
        self._scans = scans
        self._heads: list[tuple[Key, int, Item]] = []
        self._open = set(range(len(sources)))  # no head and not at its end

    def items(self) -> Generator[Item | None, None, None]:
        while self._open or self._heads:
            for number in sorted(self._open):  # in turns, so that all of them come on
                yield from self._advance(number)
            if self._heads and not self._open:
                _, number, item = heapq.heappop(self._heads)
                self._open.add(number)
                yield item

    def reached(self) -> Key:
        """Nothing that comes is at or below this."""
        reads = [scan.position for number in self._open if (scan := self._scans[number]) is not None]
        keys = [(*position, LAST_ROW) for position in reads]
        keys += [(epoch, seq, row - 1) for (epoch, seq, row), _number, _item in self._heads]
        return min(keys, default=NOTHING)

    def _advance(self, number: int) -> Generator[None, None, None]:
        """Until it pauses, has something, or ends."""
        for item in self._sources[number]:
            if item is None:
                yield
                return
            if item:
                key = item.key if isinstance(item, Gap) else item[0].key
                heapq.heappush(self._heads, (key, number, item))
                break
        self._open.discard(number)


def _is_in(row: Sample | Gap, from_ns: int, to_ns: int) -> bool:
    return row.touches(from_ns, to_ns) if isinstance(row, Gap) else from_ns <= row.time_ns < to_ns


def _token(key: Key) -> str:
    return "-".join(str(number) for number in (key[0], key[1], key[2] + 2))


def _key(token: str) -> Key:
    parts = token.split("-")
    if not token:
        return NOTHING
    if len(parts) != 3 or not all(part.isascii() and part.isdigit() and len(part) < 20 for part in parts):
        raise HistoryError(f"after: found {token[:80]!r}, expected that of the answer before")
    epoch, seq, row = map(int, parts)
    return (epoch, seq, row - 2)


def _time(token: str) -> int:
    if not (token.isascii() and token.isdigit() and len(token) < 20):
        raise HistoryError(f"after: found {token[:80]!r}, expected that of the answer before")
    return int(token)
