"""Point values for display: which changed since the last request, which are stale, and how many are good."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec.structs import replace

from gateway.config.site import ScanClass
from gateway.core.clock import Clock
from gateway.core.point import Value
from gateway.core.quality import BAD, LEVEL_MASK, STALE, UNCERTAIN, Quality, is_bad, worst
from gateway.core.snapshot import LatestReading, View
from gateway.pipeline.flow.values.image import stale_after_ns
from gateway.pipeline.views.source import PointCounts, Points, PointView, point_view

_Seen = dict[str, tuple[Value, Quality, str, int]]  # point → value, quality, neutral reason, change counter


class PointBoard:
    """Tracks the last displayed state of each point.

    Snapshots of the image are cheap and taken on the event loop.
    """

    def __init__(self, scans: Mapping[str, ScanClass], *, clock: Clock) -> None:
        self._scans = scans
        self._clock = clock
        self._seen: _Seen = {}
        self._counter = 0

    def set_scans(self, scans: Mapping[str, ScanClass]) -> None:
        """Apply the scan classes of a new configuration and treat all points as changed."""
        self._scans = scans
        self._seen = {}

    def points(
        self,
        since: int,
        views: Sequence[View],
        *,
        epoch: int,
        neutral: Callable[[], Mapping[str, str]] = lambda: {},
    ) -> Callable[[], Points]:
        """Return a function that builds the response from `views`. `neutral()` gives reasons by tag.

        Call each such function once, in order, and from one thread at a time.
        """
        seen, scans, now_ns = self._seen, self._scans, self._clock.monotonic_ns()

        def make() -> Points:
            changed_points: list[PointView] = []
            counter, reasons = self._counter + 1, neutral()
            for view in views:
                every_ns = _every_ns(view, scans)
                for reading in view.readings():
                    quality = current_quality(reading, every_ns, now_ns)
                    reason = reasons.get(reading.point.name, "") if quality else ""
                    changed = self._record_change(seen, reading, quality, reason, counter)
                    if changed > since:
                        point = _to_point_view(reading, quality, changed, now_ns)
                        changed_points.append(replace(point, neutral=reason) if reason else point)
            return Points(epoch=epoch, counter=self._counter, points=changed_points)

        return make

    def named_points(self, views: Sequence[View]) -> Callable[[Sequence[str]], list[PointView]]:
        """Return a function, callable from any thread, that returns the points with the given names."""
        scans, now_ns = self._scans, self._clock.monotonic_ns()

        def make(names: Sequence[str]) -> list[PointView]:
            requested, devices = set(names), {name.partition("/")[0] for name in names}
            points = {}
            for view in views:
                if view.layout.device in devices:
                    every_ns = _every_ns(view, scans)
                    for reading in view.readings():
                        if reading.point.name in requested:
                            quality = current_quality(reading, every_ns, now_ns)
                            points[reading.point.name] = _to_point_view(reading, quality, 0, now_ns)
            return [points[name] for name in names]

        return make

    def good_tags(self, views: Sequence[View]) -> Callable[[], dict[str, bool]]:
        """Return a function, callable from any thread, that maps each point in `views`
        to whether it is good.
        """
        scans, now_ns = self._scans, self._clock.monotonic_ns()

        def make() -> dict[str, bool]:
            is_good = {}
            for view in views:
                every_ns = _every_ns(view, scans)
                for reading in view.readings():
                    is_good[reading.point.name] = not current_quality(reading, every_ns, now_ns) & LEVEL_MASK
            return is_good

        return make

    def counts(self, views: Iterable[View]) -> PointCounts:
        """Count the points by quality level.

        A layout with uniform quality and time is evaluated only once.
        """
        now_ns = self._clock.monotonic_ns()
        good = uncertain = bad = 0
        for view in views:
            every_ns = _every_ns(view, self._scans)
            readings = view.readings()
            is_uniform = not isinstance(view.quality, tuple) and not isinstance(view.monotonic_ns, tuple)
            share = len(view.layout) if is_uniform else 1
            for reading in readings:
                level = current_quality(reading, every_ns, now_ns) & LEVEL_MASK
                if level & BAD:
                    bad += share
                elif level == UNCERTAIN:
                    uncertain += share
                else:
                    good += share
                if is_uniform:
                    break
        return PointCounts(good=good, uncertain=uncertain, bad=bad)

    def _record_change(
        self, seen: _Seen, reading: LatestReading, quality: Quality, reason: str, counter: int
    ) -> int:
        name = reading.point.name
        before = seen.get(name)
        if before is not None and before[0] == reading.value and before[1] == quality and before[2] == reason:
            return before[3]
        seen[name] = (reading.value, quality, reason, counter)
        self._counter = counter
        return counter


def _every_ns(view: View, scans: Mapping[str, ScanClass]) -> int | None:
    scan = scans.get(view.layout.scan)
    return None if scan is None else scan.every_ns


def current_quality(reading: LatestReading, every_ns: int | None, now_ns: int) -> Quality:
    """Return a reading's quality, marked stale if it is too old (storage backpressure
    or an overloaded link).
    """
    if every_ns is None or not reading.received_ns or is_bad(reading.quality):
        return reading.quality
    if now_ns - reading.monotonic_ns <= stale_after_ns(every_ns):
        return reading.quality
    return worst(reading.quality, UNCERTAIN | STALE)


def _to_point_view(reading: LatestReading, quality: Quality, changed: int, now_ns: int) -> PointView:
    never = not reading.received_ns
    return point_view(
        reading.point,
        reading.value,
        quality,
        source_time_ns=reading.source_time_ns,
        is_of_span=reading.is_of_span,
        received_ns=None if never else reading.received_ns,
        age_s=None if never else (now_ns - reading.monotonic_ns) / 1e9,
        changed=changed,
    )
