"""One lane's share in aggregates: what held when the time began, and what was recorded from then on."""

from __future__ import annotations

import itertools
from bisect import bisect_left
from collections.abc import Generator, Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Final, TypeAlias

from gateway.core.point import Point
from gateway.core.samples import Gap, GapReason, Sample
from gateway.core.time_functions import FUNCTIONS
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.pipeline.journal.buckets import LONG_AGO_NS, STEP_NS, Spans, Track, is_late
from gateway.pipeline.journal.carried_values import last_values
from gateway.pipeline.journal.distinct import Distinct
from gateway.pipeline.journal.findings import Findings, Held
from gateway.pipeline.journal.lane_scan import LaneScan, Part
from gateway.pipeline.journal.parts import Known, before, spanning
from gateway.pipeline.journal.segment_index import Run, SegmentIndex

LOOK_BACK_BYTES_MAX: Final = 64 << 20  # read to find what held at the beginning; beyond it, that is not known

Item: TypeAlias = list[Sample] | Gap


class LaneAggregation:
    """One pass over one lane for one page.

    What held at its beginning is looked for backwards. Points that never said anything would make each page
    read everything before it: so each notes what holds where the next page begins.
    """

    def __init__(
        self,
        lane: str,
        *,
        scan: LaneScan,
        known: Known,
        spans: Spans,
        upto_ns: int,
        runs: Mapping[int, Run],
        findings: Findings,
        names: frozenset[str],
        functions: tuple[str, ...] = (),
        own_ns: Mapping[str, tuple[int, int]] = MappingProxyType({}),
        continues: bool = True,
    ) -> None:
        """`upto_ns`: the end of the last page; `names`: all points asked for; others: as in `Question`."""
        self._lane = lane
        self._scan = scan
        self._known = known
        self._spans = spans
        self._runs = runs
        self._findings = findings
        self._names = names
        self._functions = functions
        self._own_ns = own_ns
        self._continues = continues
        self._parts = spanning(known, spans.from_ns, spans.to_ns)
        self._ahead = spanning(known, spans.to_ns, upto_ns) if spans.to_ns < upto_ns else []
        self._lows: tuple[list[Position], list[int]] | None = None  # of chunks: position before, lowest time
        self._last: dict[str, Sample] | None = None  # what holds, as long as it is noted
        self._carried: dict[str, list[Sample]] = {}  # by point

    def feed(self, tracks: dict[str, Track]) -> Generator[None, None, None]:
        """Give the tracks what the lane has of the spans."""
        spans, runs = self._spans, self._runs
        own: dict[str, Track] = {}
        epoch = first_epoch(runs, spans.from_ns)
        yield from self._find_carried(tracks)
        held = [] if epoch is None else (yield from self._look_back(epoch))
        for sample in held:
            track = tracks.setdefault(sample.point.name, self._track(sample.point))
            own[sample.point.name] = track
            track.start(sample)
            track.since_ns = LONG_AGO_NS
        if epoch is not None:
            self._begin_note(held)
        distinct = Distinct()
        for item in read_parts(self._scan, self._parts, spans.to_ns):
            if item is None:
                yield
                continue
            if self._last is not None:
                self._follow(item, epoch or 0)
            if isinstance(item, Gap):
                for track in own.values():
                    track.hold_until(item.from_ns)
                continue
            for row in distinct.take(item):
                if isinstance(row, Gap):
                    continue
                name = row.point.name
                known = tracks.get(name)
                if known is None:
                    known = tracks[name] = self._track(row.point)
                    known.since_ns = self._low_ns(row.key[:2])
                elif name not in own:
                    known.since_ns = min(known.since_ns, self._low_ns(row.key[:2]))
                own[name] = known
                if known.held is not None and known.held.key[0] != row.key[0]:
                    known.hold_until(last_sign(known.held, runs))
                known.take(row)
        if self._last is not None and self._parts:
            self._note(self._parts[-1], epoch or 0)
        yield from self._look_ahead(own)

    def _look_ahead(self, tracks: Mapping[str, Track]) -> Generator[None, None, None]:
        """Read the chunk after the spans if a pause precedes it: the clock may have skipped that time."""
        to_ns, waiting = self._spans.to_ns, dict(tracks)
        chunks = [
            (segment, places, at) for segment, places in self._known for at in range(len(places.chunks))
        ]
        highest_ns = LONG_AGO_NS
        for segment, places, at in chunks:
            chunk = places.chunks[at]
            if chunk.low_ns >= to_ns and highest_ns + STEP_NS < chunk.low_ns and highest_ns < to_ns:
                for item in self._scan.read(Part(segment, places, at, at + 1)):
                    for sample in item if isinstance(item, list) else ():
                        track = waiting.pop(sample.point.name, None)
                        if track is not None and track.held is not None and track.held.key < sample.key:
                            track.look_ahead(sample)
                    yield
                return
            highest_ns = max(highest_ns, chunk.high_ns)

    def _find_carried(self, tracks: dict[str, Track]) -> Generator[None, None, None]:
        """Find the values that `delta` and `starts` continue from, if one of them is requested."""
        if self._continues and any(FUNCTIONS[name].carry for name in self._functions):
            from_ns = self._spans.from_ns
            parts = (part for part, _ in before(self._known, self._parts, from_ns))
            self._carried = yield from last_values(self._scan, parts, self._names, from_ns)
        if self._own_ns:  # a window continues from them even if nothing was recorded since
            tracks.update(
                {
                    name: self._track(samples[-1].point)
                    for name, samples in self._carried.items()
                    if name not in tracks
                }
            )

    def _track(self, point: Point) -> Track:
        spans, own_ns = self._spans, self._own_ns.get(point.device)
        if own_ns is not None:
            from_ns, to_ns = max(spans.from_ns, own_ns[0]), min(spans.to_ns, own_ns[1])
            spans = Spans(from_ns, to_ns, spans.every_ns)
        track = Track(spans, point, self._functions, continues=self._continues)
        for sample in self._carried.get(point.name, ()):
            track.remember(sample.value)
        return track

    def _low_ns(self, position: Position) -> int:
        """The lowest time in the chunk of a record and those behind: who asks for earlier ones reads none."""
        if self._lows is None:
            chunks = [chunk for part in self._parts for chunk in part.places.chunks[part.first : part.last]]
            lows = list(itertools.accumulate((chunk.low_ns for chunk in reversed(chunks)), min))
            self._lows = [chunk.after for chunk in chunks], lows[::-1]
        afters, lowest = self._lows
        return lowest[max(0, bisect_left(afters, position) - 1)]

    # What holds where the next page begins

    def _begin_note(self, held: Iterable[Sample]) -> None:
        """Only where that is behind the beginning of this pass: what holds there was found just now."""
        if self._parts and (not self._ahead or _place(self._ahead[0]) > _place(self._parts[0])):
            self._last = {sample.point.name: sample for sample in held}

    def _follow(self, item: Item, epoch: int) -> None:
        if isinstance(item, Gap):  # what was lost may have been later: the next page looks for itself
            if item.why is GapReason.DAMAGED:
                self._last = None
            return
        if self._last is None or not item:
            return
        if self._ahead and item[0].key[:2] > self._ahead[0].chunk.after:
            first = next(before(self._known, self._ahead, self._spans.to_ns), None)
            if first is not None:
                self._note(first[0], epoch)
            self._last = None
        else:
            _hold(self._last, item)

    def _note(self, part: Part, epoch: int) -> None:
        if self._last is not None:
            self._findings.note_held(self._lane, part, self._held(epoch, self._last.values()))

    def _held(self, epoch: int, samples: Iterable[Sample]) -> Held:
        return Held(epoch, self._names, self._scan.boots, tuple(samples))

    def _look_back(self, epoch: int) -> Generator[None, None, list[Sample]]:
        """What each point said last before the first part, in runs from `epoch` on."""
        scan, from_ns, names = self._scan, self._spans.from_ns, self._names
        found: dict[str, Sample] = {}
        settled: set[str] = set()  # what our own clock dated: nothing before it can hold any more
        nearest: Part | None = None
        limit = scan.bytes_read + LOOK_BACK_BYTES_MAX
        for part, high_ns in before(self._known, self._parts, from_ns):
            nearest = nearest or part
            if names <= {name for name in found if name in settled or found[name].time_ns >= high_ns}:
                break
            noted = self._findings.held(self._lane, part, self._held(epoch, ()))
            if noted is not None:
                _add_older(found, settled, noted)
                break
            last: dict[str, Sample] = {}
            own: set[str] = set()
            is_whole = True
            for item in scan.read(part, without=settled):
                if item is None:
                    yield
                elif isinstance(item, Gap):
                    last.clear()  # what was lost may have been later
                    is_whole = False
                else:
                    own |= _hold(last, (sample for sample in item if sample.key[0] >= epoch))
            if scan.end(from_ns) is not None:
                last.clear()
                is_whole = False
            _add_older(found, settled, last.values())
            settled |= own
            if not is_whole or part.chunk.after[0] < epoch or scan.bytes_read >= limit:
                break
        if nearest is not None:
            self._findings.note_held(self._lane, nearest, self._held(epoch, found.values()))
        return list(found.values())


def read_parts(scan: LaneScan, parts: list[Part], end_ns: int) -> Iterator[Item | None]:
    """Everything wanted of them; None where others may have their turn."""
    for part in parts:
        yield from scan.read(part)
    if (gap := scan.end(end_ns)) is not None:
        yield gap


def around(known: Known, from_ns: int, to_ns: int) -> list[tuple[Segment, SegmentIndex]]:
    """Segments in which points of the time are defined, that before it included."""
    parts = spanning(known, from_ns, to_ns)
    first = next(before(known, parts, from_ns), None)
    own = ([] if first is None else [first[0]]) + parts
    return list({part.segment.index: (part.segment, part.places) for part in own}.values())


def last_sign(sample: Sample, runs: Mapping[int, Run]) -> int:
    """Until when the run went on that a value is from."""
    run = runs.get(sample.key[0])
    return sample.time_ns if run is None else run.last_ns


def _place(part: Part) -> tuple[int, int]:
    return part.segment.index, part.first


def first_epoch(runs: Mapping[int, Run], time_ns: int) -> int | None:
    """The first run that went on after `time_ns`: what was said in those before holds no more."""
    return next((run.epoch for run in runs.values() if run.last_ns > time_ns), None)


def _add_older(found: dict[str, Sample], settled: set[str], older: Iterable[Sample]) -> None:
    """What held before what was found: it still does where that came late."""
    for sample in older:
        name = sample.point.name
        known = found.get(name)
        if known is None or (name not in settled and _is_late(sample, known)):
            found[name] = sample


def _hold(last: dict[str, Sample], samples: Iterable[Sample]) -> set[str]:
    """Which value holds after these; the names of those that our own clock dated."""
    own: set[str] = set()
    for sample in samples:
        name = sample.point.name
        held = last.get(name)
        if held is None or not _is_late(held, sample):
            last[name] = sample
        if not sample.is_device_time:
            own.add(name)
    return own


def _is_late(held: Sample, sample: Sample) -> bool:
    return held.key[0] == sample.key[0] and is_late(held, sample)
