"""What one page of an answer found out about its points, so that the next does not search for it again."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.core.history import Bucket, Calendar, Wanted
from gateway.core.point import Layout
from gateway.core.samples import Sample
from gateway.core.time_functions import FunctionCall
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.pipeline.journal.boots import Boot
from gateway.pipeline.journal.lane_scan import Part, Pick
from gateway.pipeline.journal.segment_index import SegmentIndex

QUESTIONS_MAX: Final = 4  # whose next page may be asked for; of others it is found out again
HELD_MAX: Final = 6  # ends of chunks, of all lanes
PAGES_KEPT_NS: Final = 10_000_000_000  # who wants the next page asks soon

_End: TypeAlias = tuple[str, int, int, int, Position, int]
"""Lane, segment, its salt, chunk, position before it, and how much there was of one that still grows."""


class Held(msgspec.Struct, frozen=True):
    """The last value of each point up to the end of a chunk, from `epoch` on; `names` were looked for."""

    epoch: int
    names: frozenset[str]
    boots: tuple[Boot, ...]  # as they dated the values
    samples: tuple[Sample, ...] = ()


class PageKey(msgspec.Struct, frozen=True):
    """Which page of aggregates."""

    after: str
    to_ns: int
    every_ns: int
    functions: tuple[FunctionCall, ...]
    limit: int
    calendar: Calendar | None = None


class Findings:
    """Of one choice of points, whatever time is asked for. For the historian's thread."""

    def __init__(self) -> None:
        self.picks: dict[Layout, Pick] = {}  # wanted columns
        self._names: dict[tuple[int, int, int], frozenset[str]] = {}  # wanted points, by segment
        self._held: OrderedDict[_End, Held] = OrderedDict()
        self._pages: dict[PageKey, tuple[Sequence[Bucket], str]] = {}
        self._pages_ns = 0

    def names(self, segment: Segment, places: SegmentIndex) -> frozenset[str] | None:
        """The wanted points defined in a segment; None where nobody looked."""
        return self._names.get((segment.index, segment.salt, len(places.layouts)))

    def note_names(self, segment: Segment, places: SegmentIndex, names: Iterable[str]) -> frozenset[str]:
        """What `names` says from now on."""
        found = frozenset(names)
        self._names[segment.index, segment.salt, len(places.layouts)] = found
        return found

    def held(self, lane: str, part: Part, wanted: Held) -> tuple[Sample, ...] | None:
        """What held at the end of a part, for what `wanted` says; None where that is not known of all."""
        known = self._held.get(_end(lane, part))
        if known is None or known.epoch > wanted.epoch or known.boots != wanted.boots:
            return None
        if not wanted.names <= known.names:
            return None
        return tuple([sample for sample in known.samples if sample.key[0] >= wanted.epoch])

    def page(self, key: PageKey, now_ns: int) -> tuple[Sequence[Bucket], str] | None:
        """Rows worked out with those before, and what the next page is after. Once, and not for long."""
        found = self._pages.pop(key, None)
        return found if 0 <= now_ns - self._pages_ns <= PAGES_KEPT_NS else None

    def note_pages(self, pages: dict[PageKey, tuple[Sequence[Bucket], str]], now_ns: int) -> None:
        """What `page` says from now on."""
        self._pages, self._pages_ns = pages, now_ns

    def note_held(self, lane: str, part: Part, held: Held) -> None:
        """What `held` says from now on."""
        self._held[_end(lane, part)] = held
        if len(self._held) > HELD_MAX:
            self._held.popitem(last=False)


class FindingsByQuestion:
    """Of the questions asked last whose answer has more pages."""

    def __init__(self) -> None:
        self._known: OrderedDict[Wanted, Findings] = OrderedDict()

    def of(self, wanted: Wanted) -> Findings:
        """The same for each page of an answer."""
        findings = self._known.setdefault(wanted, Findings())
        self._known.move_to_end(wanted)
        if len(self._known) > QUESTIONS_MAX:
            self._known.popitem(last=False)
        return findings

    def forget(self, wanted: Wanted) -> None:
        """That was the last page."""
        self._known.pop(wanted, None)


def _end(lane: str, part: Part) -> _End:
    segment, chunks = part.segment, part.places.chunks
    grows = segment.committed if part.last == len(chunks) else 0
    return lane, segment.index, segment.salt, part.last, chunks[part.last - 1].after, grows
