"""The outstation's static data, from which each READ is served as a consistent snapshot."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any, Final

from drivers.dnp3.exposed import VARIATIONS
from drivers.dnp3.serving.blocks import Block, build_block
from drivers.dnp3.serving.outstation_events import Row
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.timestamps import UTC, Zone
from drivers.dnp3.wire import attributes
from drivers.dnp3.wire.layouts import ATTRIBUTES, CLASSES
from drivers.dnp3.wire.objects import Objects, range_objects, single
from drivers.dnp3.wire.points import static_objects
from drivers.dnp3.wire.terms import Flag, Indications, Qualifier
from gateway.core.point import Layout
from gateway.core.server import DeviceReader
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.values.point_in_time import PointInTimeView, SnapshotGetter

COUNTER: Final = 20
FROZEN_COUNTER: Final = 21
DEADBAND: Final = 34
TIME: Final = 50
OCTETS: Final = 110
_ANALOG: Final = 30
_DEFAULT_FROZEN_VARIATION: Final = 1  # default variation of frozen counters
_DEADBANDS: Final = (1, 2, 3)  # 16-bit, 32-bit and floating-point variations

_PointState = tuple[int, Any, int]
"""A point's reported state: (flags, value, time in ms)."""


class StaticData:
    """The `Database` shared by all master sessions."""

    def __init__(
        self,
        served_points: Iterable[ServedPoint],
        *,
        stale_ns: Mapping[Layout, int],
        device_attributes: Mapping[int, attributes.Value],
        now_ns: Callable[[], int],
        wall_ns: Callable[[], int],
        frozen: Callable[[Iterable[Row]], None] = lambda _rows: None,
        zone: Zone = UTC,
    ) -> None:
        """`device_attributes` holds the device attributes by variation.

        `stale_ns` is passed to `PointInTimeView`.

        `frozen(rows)` is called with the counters that a master freezes.
        """
        self.look: SnapshotGetter | None = None  # set before the server runs
        self.devices: DeviceReader | None = None  # for counters whose values are old
        self.on_read: Final[list[Callable[[], None]]] = []  # called when a master reads current values
        self.changes = 0  # of the points and their deadbands
        self.zone: Final = zone
        self._now_ns: Final = now_ns
        self._wall_ns: Final = wall_ns
        self._on_frozen: Final = frozen
        self._deadbands: Final[
            dict[int, float]
        ] = {}  # of analog inputs, as masters wrote them, in their unit
        self._frozen: dict[int, _PointState] = {}  # by index; bounded by the number of counters
        self.set_points(served_points, stale_ns, device_attributes)

    def set_points(
        self,
        served_points: Iterable[ServedPoint],
        stale_ns: Mapping[Layout, int],
        device_attributes: Mapping[int, attributes.Value],
    ) -> None:
        """Replace the points. Deadbands and frozen values stay with their indexes."""
        self.changes += 1
        self._stale_ns, self._device_attributes = stale_ns, device_attributes
        self._points: dict[int, list[ServedPoint]] = {}  # by static group, sorted by index
        for point in sorted(served_points, key=lambda point: (point.family.static, point.index)):
            self._points.setdefault(point.family.static, []).append(point)
        self._indexes = {group: [point.index for point in points] for group, points in self._points.items()}
        self._contiguous_blocks = {
            group: _contiguous_blocks(points) for group, points in self._points.items() if group != OCTETS
        }

    def __len__(self) -> int:
        return sum(map(len, self._points.values()))

    def read(self, group: int, variation: int, indexes: Sequence[int] | None) -> list[Objects] | Indications:
        """Return the objects for one header of a READ, or an error indication. See `Database.read`."""
        for notify in self.on_read if group == CLASSES or group in self._points else ():
            notify()
        if group == CLASSES:
            return self._class_0()
        if group == ATTRIBUTES:
            return self._attributes(variation)
        if group == TIME and variation in (0, 1):
            return [single(TIME, 1, self.zone.write(self._wall_ns()))]
        if group == DEADBAND and variation in (0, *_DEADBANDS):
            return self._deadband_objects(variation or _DEADBANDS[-1], indexes)
        is_frozen = group == FROZEN_COUNTER and bool(self._frozen)
        if variation and variation not in VARIATIONS.get(group, ()):
            return Indications.OBJECT_UNKNOWN
        if group not in self._points and not is_frozen:
            return Indications.OBJECT_UNKNOWN
        objects = self._values(group, self.points(group, indexes), variation)
        if is_frozen:
            objects += self._frozen_counters(variation, indexes)
        return objects or Indications.PARAMETER_ERROR

    def values(self, layout: Layout) -> Snapshot:
        """Return the live values of a layout."""
        assert self.look is not None  # set before the server runs
        return self.look(layout)

    def rows(self, chosen: Sequence[ServedPoint]) -> list[Row]:
        """Return the current values of these points."""
        moment = self._snapshot(chosen)
        return [(point, *moment.read_point(point.layout, point.column)) for point in chosen]

    def keep_frozen(self, rows: Sequence[Row], at_ns: int, *, is_news: bool = True) -> None:
        """Store frozen counter values. If `is_news` is set, also report them to masters as events."""
        for point, value, quality, native in rows:
            self._frozen[point.index] = (*point.to_wire(value, quality, native), self.zone.write(at_ns))
        if is_news:
            served_indexes = self._indexes.get(FROZEN_COUNTER, ())
            self._on_frozen([row for row in rows if row[0].index not in served_indexes])

    def points(self, group: int, indexes: Sequence[int] | None) -> list[ServedPoint]:
        """Return the points of a static group that exist at these indexes, or all of them for None."""
        points = self._points.get(group, [])
        if indexes is None or not points:
            return points
        existing = self._indexes[group]
        if isinstance(indexes, range):
            if indexes.start <= existing[0] and existing[-1] < indexes.stop:
                return points  # the same list object enables the fast path in `_values`
            return points[bisect_left(existing, indexes.start) : bisect_left(existing, indexes.stop)]
        positions = [(index, bisect_left(existing, index)) for index in indexes]
        return [points[at] for index, at in positions if at < len(existing) and existing[at] == index]

    def deadband_of(self, point: ServedPoint) -> float:
        """Return a point's event deadband in its unit: the value written by a master, or else the configured
        one.
        """
        is_analog = point.family.static == _ANALOG
        return self._deadbands.get(point.index, point.deadband) if is_analog else point.deadband

    def set_deadbands(self, objects: Sequence[Objects]) -> Indications:
        """Apply written deadbands, given in counts, for all masters. Nothing is applied if any is invalid."""
        deadbands: dict[int, float] = {}
        for header in objects:
            if header.group != DEADBAND or not header.columns:
                return Indications.OBJECT_UNKNOWN
            points = {point.index: point for point in self.points(_ANALOG, header.indexes)}
            for index, counts in zip(header.indexes, header.column("value"), strict=True):
                if index not in points or not 0 <= counts < math.inf:
                    return Indications.PARAMETER_ERROR
                deadbands[index] = abs(counts * points[index].scale)
        self._deadbands.update(deadbands)
        self.changes += 1
        return Indications(0)

    # --- helpers --------------------------------------------------------------------------------------------

    def _snapshot(self, chosen: Iterable[ServedPoint]) -> PointInTimeView:
        layouts = {point.layout for point in chosen}
        return PointInTimeView(self.values, layouts, now_ns=self._now_ns(), stale_ns=self._stale_ns)

    def _class_0(self) -> list[Objects]:
        objects: list[Objects] = []
        for group, points in self._points.items():
            objects += self._values(group, points, 0)
        return objects + (self._frozen_counters(0, None) if self._frozen else [])

    def _values(self, group: int, chosen: Sequence[ServedPoint], variation: int) -> list[Objects]:
        """Return the points' values as runs of consecutive indexes with the same variation."""
        if group != OCTETS and chosen is self._points.get(group):
            return self._all_values(group, variation)
        moment = self._snapshot(chosen)
        rows: list[tuple[int, int, list[_PointState]]] = []  # (variation, first index, point states)
        expected = (-1, -1)
        for point in chosen:
            flags, value = point.to_wire(*moment.read_point(point.layout, point.column))
            row_variation = variation or point.variation
            if group == OCTETS:
                if not flags & Flag.ONLINE:
                    continue  # strings have no flags to mark them offline
                row_variation = len(value)
            if (row_variation, point.index) != expected:
                rows.append((row_variation, point.index, []))
            rows[-1][2].append((flags, value, 0))
            expected = (row_variation, point.index + 1)
        return _objects(group, rows)

    def _all_values(self, group: int, variation: int) -> list[Objects]:
        """Return all values of a group like `_values`, but column-wise, which is faster for thousands of
        points.
        """
        blocks = self._contiguous_blocks[group]
        moment = self._snapshot([block.first for block in blocks])
        batches = {layout: moment.as_batch(layout) for layout in {block.first.layout for block in blocks}}
        rows: list[tuple[int, int, list[int], list[Any]]] = []  # variation, first index, flags, values
        expected = (-1, -1)
        for block in blocks:
            first = block.first
            flags, values = block.flags_and_values(batches[first.layout])
            row_variation = variation or first.variation
            if (row_variation, first.index) != expected:
                rows.append((row_variation, first.index, [], []))
            rows[-1][2].extend(flags)
            rows[-1][3].extend(values)
            expected = (row_variation, first.index + len(flags))
        return [
            static_objects(group, row_variation, start, flags, values, [0] * len(flags))
            for row_variation, start, flags, values in rows
        ]

    def _frozen_counters(self, variation: int, indexes: Sequence[int] | None) -> list[Objects]:
        """Return the frozen values of counters, except at indexes where a frozen counter point
        is configured.
        """
        rows: list[tuple[int, int, list[_PointState]]] = []
        expected = -1
        for index in [point.index for point in self.points(COUNTER, indexes)]:
            if index not in self._frozen or self.points(FROZEN_COUNTER, (index,)):
                continue
            if index != expected:
                rows.append((variation or _DEFAULT_FROZEN_VARIATION, index, []))
            rows[-1][2].append(self._frozen[index])
            expected = index + 1
        return _objects(FROZEN_COUNTER, rows)

    def _attributes(self, variation: int) -> list[Objects] | Indications:
        if variation == attributes.LIST:
            # none is writable
            octets = b"".join([bytes((number, 0)) for number in sorted(self._device_attributes)])
            kind = int(attributes.Kind.VARIATIONS)
            return [Objects(ATTRIBUTES, variation, Qualifier.RANGE_8, range(1), ((kind,), (octets,)))]
        requested = sorted(self._device_attributes) if variation == attributes.ALL else [variation]
        objects = [
            attributes.attribute(number, self._device_attributes[number])
            for number in requested
            if number in self._device_attributes
        ]
        return objects or Indications.OBJECT_UNKNOWN

    def _deadband_objects(self, variation: int, indexes: Sequence[int] | None) -> list[Objects] | Indications:
        """Return the deadband objects, in the same counts as the transmitted values."""
        chosen = self.points(_ANALOG, indexes)
        objects: list[Objects] = []
        for point in chosen:
            deadband = abs(self.deadband_of(point) / point.scale)
            value = (
                deadband if variation == _DEADBANDS[-1] else min(round(deadband), _DEADBAND_MAX[variation])
            )
            objects.append(range_objects(DEADBAND, variation, point.index, (value,)))
        return objects or Indications.OBJECT_UNKNOWN


def _contiguous_blocks(points: Sequence[ServedPoint]) -> list[Block]:
    """Group points of one type into blocks with consecutive indexes, the same layout and the
    same encoding.
    """

    def block_key(numbered: tuple[int, ServedPoint]) -> tuple[object, ...]:
        number, point = numbered
        return point.index - number, point.layout, point.variation, point.has_native, point.is_tally

    return [
        build_block([point for _, point in alike]) for _, alike in groupby(enumerate(points), key=block_key)
    ]


_DEADBAND_MAX: Final = {1: 0xFFFF, 2: 0xFFFF_FFFF}


def _objects(group: int, rows: Iterable[tuple[int, int, list[_PointState]]]) -> list[Objects]:
    return [
        static_objects(group, variation, start, *map(list, zip(*states, strict=True)))
        for variation, start, states in rows
    ]
