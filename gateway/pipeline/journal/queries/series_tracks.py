"""Keeps the aggregates of a tag apart where its type or unit changes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import chain
from typing import Final, NamedTuple

from gateway.core.changes.past_points import is_superseded, series_of
from gateway.core.history import Bucket
from gateway.core.point import Point
from gateway.pipeline.journal.buckets import Spans, Track


class SeriesTracks:
    """The tracks of one query: one for each series of each tag."""

    def __init__(self) -> None:
        self.active: Final[dict[str, Track]] = {}  # by name: the series of the latest sample
        self._ended: Final[dict[str, dict[tuple[str, str], Track]]] = {}

    def switch(self, point: Point, create: Callable[[Point], Track]) -> Track:
        """Make a point's series the active one of its tag, and return its track."""
        previous, ended = self.active[point.name], self._ended.setdefault(point.name, {})
        ended[series_of(previous.point)] = previous
        series = series_of(point)
        track = self.active[point.name] = ended.pop(series) if series in ended else create(point)
        track.since_ns = previous.since_ns
        return track

    def by_tag(self) -> list[list[Track]]:
        """Return the tracks of each tag, ordered by name. The active one is the last."""
        return [[*self._ended.get(name, {}).values(), track] for name, track in sorted(self.active.items())]

    def current_with_data(self) -> list[list[Track]]:
        """Like `by_tag`, but only the series that has the tag's current type and unit, if it has data."""
        groups = ([track for track in group if not is_superseded(track.point)] for group in self.by_tag())
        return [group[-1:] for group in groups if group and group[-1].has_data]


class AggregatePass(NamedTuple):
    """The tracks of one pass over the history, which serve one or more pages."""

    groups: list[list[Track]]  # by tag
    spans: range  # indexes among all spans of the query
    page_spans: int
    grid: Spans | None  # the spans of the tracks; None if each has its own first and last span
    repeated: Sequence[tuple[int, int]] = ()  # see `repeated_times`

    def rows(self, page: range, end_ns: int) -> list[Bucket]:
        """Return the rows of the spans in `page`, which end at `end_ns`, ordered by time and name."""
        indexes = range(page.start - self.spans.start, page.stop - self.spans.start)
        groups = [group for group in self.groups if group[-1].since_ns < end_ns or page == self.spans]
        if self.grid is not None and all(len(group) == 1 for group in groups):
            spans = [(index, *self.grid.bounds(index)) for index in indexes]
            return list(chain.from_iterable(zip(*[track.buckets(spans) for (track,) in groups], strict=True)))
        return [row for index in indexes for group in groups for row in _buckets_of(group, index)]


def _buckets_of(tracks: Sequence[Track], index: int) -> list[Bucket]:
    """Return a tag's rows for one span: one for each series with data in it, or else an empty one."""
    rows = [track.bucket(index) for track in tracks]
    with_data = [row for row in rows if row.count or row.not_good or row.good_ns]
    return (
        sorted(with_data, key=lambda row: (not is_superseded(row.point), series_of(row.point))) or rows[-1:]
    )
