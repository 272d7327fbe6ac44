"""Which points an outstation has. What a read leaves out is asked for by name; then it counts as missing."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, TypeAlias

from drivers.dnp3.place import FAMILIES, FAMILY_OF
from drivers.dnp3.task import Places, PointsToRead, Task
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.events import Received, Unreadable
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Function
from gateway.client.ranges import ranges_of
from gateway.core import quality as q
from gateway.core.batch import Cause
from gateway.core.quality import Quality

_log = logging.getLogger("drivers.dnp3")

RANGES_MAX: Final = 64  # of one request, and how many may be asked for one by one
SHOWN_MAX: Final = 20  # ranges that a log line names
AGAIN_NS: Final = 60_000_000_000  # how soon missing points are asked for again, then after twice as long …
AGAIN_NS_MAX: Final = 3_600_000_000_000  # … up to this
MISSING: Final[Quality] = q.BAD | q.NO_SUCH_ADDRESS
UNREAD: Final[Quality] = q.UNCERTAIN | q.STALE  # there may be a newer value, which could not be read

Range: TypeAlias = tuple[str, int, int]
"""Neighbours: family, first and last index."""


class MissingPoints:
    """Of one outstation. It is told of each read that was answered to its end.

    Not every point is in class 0, and objects may stand behind some that nobody can read: so what is left out
    is asked for by name, together and then each range by itself, before it counts as missing.
    """

    def __init__(
        self,
        device: str,
        places: Places,
        *,
        ask: Callable[[Task], None],
        mark: Callable[[Places, Quality], None],
        look_again: Callable[[int], None],
    ) -> None:
        """`mark(places, quality)`: these points are no better than that. `look_again(ns)`: call `ask_again`
        after so long."""
        self._device: Final = device
        self._places: Final = places
        self._ask: Final = ask
        self._mark: Final = mark
        self._look_again: Final = look_again
        self._missing: dict[str, set[int]] = {}  # at most all points
        self._by_events: dict[str, set[int]] = {}  # that are reported, and cannot be read
        self._told = ""  # what was logged last
        self._again_ns = AGAIN_NS

    def begin(self) -> None:
        """The outstation is set up: it may have other points than before."""
        self._missing, self._by_events = {}, {}
        self._again_ns = AGAIN_NS

    def everything(self) -> PointsToRead:
        """For a full read."""
        return PointsToRead(self._places)

    def within(self, asked: Objects) -> PointsToRead:
        """For a read of these points."""
        key = FAMILY_OF[asked.group].key
        return PointsToRead({key: {index for index in self._places.get(key, ()) if index in asked.indexes}})

    def heard(self, received: Received) -> None:
        """A missing point that comes after all is there; one that is only reported cannot be read."""
        if not self._missing:
            return
        for one in received.objects:
            family = FAMILY_OF.get(one.group)
            found = (
                set() if family is None else self._missing.get(family.key, set()).intersection(one.indexes)
            )
            if family is None or not found:
                continue
            self._missing = _without(self._missing, {family.key: found})
            if one.group == family.events:
                self._by_events.setdefault(family.key, set()).update(found)
            facts = {"device": self._device, "points": words_of({family.key: found})}
            _log.info("outstation has these points again", extra=facts)

    def answered(self, points: PointsToRead, *, is_refused: bool) -> None:
        """A read has its whole answer, or one that names its points has none."""
        left = _without(_without(points.left(), self._by_events), self._missing)
        ranges = [*_ranges(left)]
        if not ranges:
            return
        if not points.are_named:
            for part in _parts(ranges):
                self._ask(self._read(part, is_readable=points.is_readable))
        elif is_refused and 1 < len(ranges) <= RANGES_MAX:  # all may be refused for one that is not there
            for one in ranges:
                self._ask(self._read([one], is_readable=points.is_readable))
        elif not points.is_readable:
            facts = {"device": self._device, "points": words_of(left)}
            _log.warning(
                "values of these points cannot be read: their tags are uncertain until they can", extra=facts
            )
            self._mark(left, UNREAD)
        else:
            self._miss(left)

    def unanswered(self, points: PointsToRead) -> None:
        """A read that names its points has no answer, or half of one."""
        points.is_readable = False
        self.answered(points, is_refused=False)

    def ask_again(self) -> None:
        """A module may be back, or was late after a start."""
        for part in _parts([*_ranges(self._missing)]):
            self._ask(self._read(part, is_readable=True))
        if self._missing:
            self._look_again(self._again_ns)
            self._again_ns = min(self._again_ns * 2, AGAIN_NS_MAX)

    def _read(self, ranges: list[Range], *, is_readable: bool) -> Task:
        """`is_readable`: whether the answer was that left them out."""
        headers = [codec.span(FAMILIES[key].static, start, stop) for key, start, stop in ranges]
        places: dict[str, set[int]] = {key: set() for key, _, _ in ranges}
        for key, start, stop in ranges:
            places[key].update(range(start, stop + 1))
        points = PointsToRead(places, are_named=True)

        def make() -> Request:
            points.begin()
            points.is_readable = is_readable
            return Request(function=Function.READ, objects=tuple(headers), repeats=1)

        return Task(
            f"read of {words_of(places)}", make, cause=Cause.INTEGRITY, points=points, is_optional=True
        )

    def _miss(self, places: Mapping[str, set[int]]) -> None:
        if not self._missing:
            self._look_again(self._again_ns)
        self._missing = {
            key: self._missing.get(key, set()) | places.get(key, set()) for key in {*self._missing, *places}
        }
        self._mark(places, MISSING)
        words = words_of(self._missing)
        if words != self._told:
            self._told = words
            facts = {"device": self._device, "points": words}
            _log.warning("outstation does not have these points: their tags are bad", extra=facts)


def words_of(places: Places) -> str:
    """`ai:3-7, bi:4`, in full for the first ranges only."""
    ranges = [*_ranges(places)]
    shown = [f"{key}:{start}" if start == stop else f"{key}:{start}-{stop}" for key, start, stop in ranges]
    more = f" and {len(ranges) - SHOWN_MAX} more ranges" if len(ranges) > SHOWN_MAX else ""
    return ", ".join(shown[:SHOWN_MAX]) + more


def _ranges(places: Places) -> Iterator[Range]:
    for key in sorted(places):
        for first, last in ranges_of(places[key]):
            yield key, first, last


def _without(places: Mapping[str, set[int]], others: Mapping[str, set[int]]) -> dict[str, set[int]]:
    left = {key: indexes - others.get(key, set()) for key, indexes in places.items()}
    return {key: indexes for key, indexes in left.items() if indexes}


def _parts(ranges: list[Range]) -> Iterator[list[Range]]:
    """As many as one request has."""
    for at in range(0, len(ranges), RANGES_MAX):
        yield ranges[at : at + RANGES_MAX]


def points_of(event: Unreadable, places: Mapping[str, Collection[int]]) -> dict[str, set[int]]:
    """Those of `places` that it is about, by family: all of a family where it does not say which."""
    family = FAMILY_OF.get(event.group)
    if family is None:
        return {}
    found = {one for one in places[family.key] if event.indexes is None or one in event.indexes}
    return {family.key: found} if found else {}
