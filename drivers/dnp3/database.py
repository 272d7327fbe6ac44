"""The static data of the outstation: what a READ is answered with, all of it from one moment."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any, Final

from drivers.dnp3.blocks import Block, block_of
from drivers.dnp3.exposed import VARIATIONS
from drivers.dnp3.notes import Row
from drivers.dnp3.shown import ServedPoint
from drivers.dnp3.timestamps import time_ms
from drivers.dnp3.wire import attributes
from drivers.dnp3.wire.layouts import ATTRIBUTES, CLASSES
from drivers.dnp3.wire.objects import Objects, ranged, single
from drivers.dnp3.wire.points import static_objects
from drivers.dnp3.wire.terms import Flag, Indications, Qualifier
from gateway.core.point import Layout
from gateway.pipeline.flow.point_in_time import Look, PointInTimeView

COUNTER: Final = 20
FROZEN_COUNTER: Final = 21
DEADBAND: Final = 34
TIME: Final = 50
OCTETS: Final = 110
_ANALOG: Final = 30
_PLAIN_FROZEN: Final = 1  # the frozen counter's variation for one that is asked for none
_DEADBANDS: Final = (1, 2, 3)  # whole in two and four octets, or with fractions

_Told = tuple[int, Any, int]
"""Flags, value, time in ms."""


class StaticData:
    """A `Database` for every master's session. Points are looked up once, at the start."""

    def __init__(
        self,
        shown: Iterable[ServedPoint],
        *,
        stale_ns: Mapping[Layout, int],
        says: Mapping[int, attributes.Value],
        now_ns: Callable[[], int],
        wall_ns: Callable[[], int],
        frozen: Callable[[Iterable[Row]], None] = lambda _rows: None,
    ) -> None:
        """`says`: device attributes by variation. `stale_ns`: as `PointInTimeView`.

        `frozen(rows)`: is told of counters that a master freezes.
        """
        self.look: Look | None = None  # bound before anything runs
        self.changes = 0  # how often deadbands were written
        self._stale_ns: Final = stale_ns
        self._says: Final = says
        self._now_ns: Final = now_ns
        self._wall_ns: Final = wall_ns
        self._tell_frozen: Final = frozen
        everything = sorted(shown, key=lambda one: (one.family.static, one.index))
        self._points: Final[dict[int, list[ServedPoint]]] = {}  # by static group, by index
        for one in everything:
            self._points.setdefault(one.family.static, []).append(one)
        self._indexes: Final = {
            group: [one.index for one in points] for group, points in self._points.items()
        }
        self._neighbours: Final = {
            group: _neighbours(points) for group, points in self._points.items() if group != OCTETS
        }
        self._deadbands: Final[dict[ServedPoint, float]] = {}  # written by masters, in the point's unit
        self._frozen: dict[int, _Told] = {}  # by index; as many as there are counters

    def __len__(self) -> int:
        return sum(map(len, self._points.values()))

    def read(self, group: int, variation: int, indexes: Sequence[int] | None) -> list[Objects] | Indications:
        """As `Database.read`."""
        if group == CLASSES:
            return self._class_0()
        if group == ATTRIBUTES:
            return self._attributes(variation)
        if group == TIME and variation in (0, 1):
            return [single(TIME, 1, time_ms(self._wall_ns()))]
        if group == DEADBAND and variation in (0, *_DEADBANDS):
            return self._told_deadbands(variation or _DEADBANDS[-1], indexes)
        is_frozen = group == FROZEN_COUNTER and bool(self._frozen)
        if variation and variation not in VARIATIONS.get(group, ()):
            return Indications.OBJECT_UNKNOWN
        if group not in self._points and not is_frozen:
            return Indications.OBJECT_UNKNOWN
        found = self._values(group, self.points(group, indexes), variation)
        if is_frozen:
            found += self._frozen_counters(variation, indexes)
        return found or Indications.PARAMETER_ERROR

    def freeze(self, chosen: Sequence[ServedPoint]) -> None:
        """Keep these counters as they are now."""
        moment = self._moment(chosen)
        rows = [(one, *moment.of(one.layout, one.column)) for one in chosen]
        self.keep_frozen(rows, self._wall_ns())

    def keep_frozen(self, rows: Sequence[Row], at_ns: int, *, is_news: bool = True) -> None:
        """Counters as they were frozen. `is_news`: masters are told, not only where they ask."""
        for one, value, quality, native in rows:
            self._frozen[one.index] = (*one.said(value, quality, native), time_ms(at_ns))
        if is_news:
            ours = self._indexes.get(FROZEN_COUNTER, ())
            self._tell_frozen([row for row in rows if row[0].index not in ours])

    def points(self, group: int, indexes: Sequence[int] | None) -> list[ServedPoint]:
        """Those of a static group that are there, all for None."""
        points = self._points.get(group, [])
        if indexes is None or not points:
            return points
        known = self._indexes[group]
        if isinstance(indexes, range):
            if indexes.start <= known[0] and known[-1] < indexes.stop:
                return points  # the same list: `_values` has a quick way for all of them
            return points[bisect_left(known, indexes.start) : bisect_left(known, indexes.stop)]
        places = [(index, bisect_left(known, index)) for index in indexes]
        return [points[at] for index, at in places if at < len(known) and known[at] == index]

    def deadband_of(self, one: ServedPoint) -> float:
        """How far it has to move for the next event, in its unit: as a master wrote it, or as configured."""
        return self._deadbands.get(one, one.deadband)

    def set_deadbands(self, objects: Sequence[Objects]) -> Indications:
        """Take these, in counts, for all masters; none of them where one is refused."""
        found: dict[ServedPoint, float] = {}
        for one in objects:
            if one.group != DEADBAND or not one.columns:
                return Indications.OBJECT_UNKNOWN
            points = {point.index: point for point in self.points(_ANALOG, one.indexes)}
            for index, counts in zip(one.indexes, one.column("value"), strict=True):
                if index not in points or not 0 <= counts < math.inf:
                    return Indications.PARAMETER_ERROR
                found[points[index]] = abs(counts * points[index].scale)
        self._deadbands.update(found)
        self.changes += 1
        return Indications(0)

    # --- parts ----------------------------------------------------------------------------------------------

    def _moment(self, chosen: Iterable[ServedPoint]) -> PointInTimeView:
        assert self.look is not None  # bound before it runs
        layouts = {one.layout for one in chosen}
        return PointInTimeView(self.look, layouts, now_ns=self._now_ns(), stale_ns=self._stale_ns)

    def _class_0(self) -> list[Objects]:
        found: list[Objects] = []
        for group, points in self._points.items():
            found += self._values(group, points, 0)
        return found + (self._frozen_counters(0, None) if self._frozen else [])

    def _values(self, group: int, chosen: Sequence[ServedPoint], variation: int) -> list[Objects]:
        """Rows of neighbours, each row in one variation."""
        if group != OCTETS and chosen is self._points.get(group):
            return self._all_values(group, variation)
        moment = self._moment(chosen)
        rows: list[tuple[int, int, list[_Told]]] = []  # variation, first index, what they say
        expected = (-1, -1)
        for one in chosen:
            flags, value = one.said(*moment.of(one.layout, one.column))
            own = variation or one.variation
            if group == OCTETS:
                if not flags & Flag.ONLINE:
                    continue  # a string has no flags that could say so
                own = len(value)
            if (own, one.index) != expected:
                rows.append((own, one.index, []))
            rows[-1][2].append((flags, value, 0))
            expected = (own, one.index + 1)
        return _objects(group, rows)

    def _all_values(self, group: int, variation: int) -> list[Objects]:
        """As `_values`, by column: whoever has ten thousand points is asked for all of them now and then."""
        blocks = self._neighbours[group]
        moment = self._moment([block.first for block in blocks])
        batches = {layout: moment.whole(layout) for layout in {block.first.layout for block in blocks}}
        rows: list[tuple[int, int, list[int], list[Any]]] = []  # variation, first index, flags, values
        expected = (-1, -1)
        for block in blocks:
            first = block.first
            flags, values = block.said(batches[first.layout])
            own = variation or first.variation
            if (own, first.index) != expected:
                rows.append((own, first.index, [], []))
            rows[-1][2].extend(flags)
            rows[-1][3].extend(values)
            expected = (own, first.index + len(flags))
        return [
            static_objects(group, own, start, flags, values, [0] * len(flags))
            for own, start, flags, values in rows
        ]

    def _frozen_counters(self, variation: int, indexes: Sequence[int] | None) -> list[Objects]:
        """What a master froze, but for indexes at which a point of ours is a frozen counter by itself."""
        rows: list[tuple[int, int, list[_Told]]] = []
        expected = -1
        for index in [one.index for one in self.points(COUNTER, indexes)]:
            if index not in self._frozen or self.points(FROZEN_COUNTER, (index,)):
                continue
            if index != expected:
                rows.append((variation or _PLAIN_FROZEN, index, []))
            rows[-1][2].append(self._frozen[index])
            expected = index + 1
        return _objects(FROZEN_COUNTER, rows)

    def _attributes(self, variation: int) -> list[Objects] | Indications:
        if variation == attributes.LIST:
            octets = b"".join([bytes((one, 0)) for one in sorted(self._says)])  # none can be written
            kind = int(attributes.Kind.VARIATIONS)
            return [Objects(ATTRIBUTES, variation, Qualifier.RANGE_8, range(1), ((kind,), (octets,)))]
        wanted = sorted(self._says) if variation == attributes.ALL else [variation]
        found = [attributes.attribute(one, self._says[one]) for one in wanted if one in self._says]
        return found or Indications.OBJECT_UNKNOWN

    def _told_deadbands(self, variation: int, indexes: Sequence[int] | None) -> list[Objects] | Indications:
        """In counts, as the value is sent."""
        chosen = self.points(_ANALOG, indexes)
        found: list[Objects] = []
        for one in chosen:
            deadband = abs(self.deadband_of(one) / one.scale)
            value = deadband if variation == _DEADBANDS[-1] else min(round(deadband), _MOST[variation])
            found.append(ranged(DEADBAND, variation, one.index, (value,)))
        return found or Indications.OBJECT_UNKNOWN


def _neighbours(points: Sequence[ServedPoint]) -> list[Block]:
    """Of one kind, by index: those that follow each other, come from one layout and are told alike."""

    def place(numbered: tuple[int, ServedPoint]) -> tuple[object, ...]:
        number, one = numbered
        return one.index - number, one.layout, one.variation, one.has_native, one.is_tally

    return [block_of([one for _, one in alike]) for _, alike in groupby(enumerate(points), key=place)]


_MOST: Final = {1: 0xFFFF, 2: 0xFFFF_FFFF}


def _objects(group: int, rows: Iterable[tuple[int, int, list[_Told]]]) -> list[Objects]:
    return [
        static_objects(group, variation, start, *map(list, zip(*told, strict=True)))
        for variation, start, told in rows
    ]
