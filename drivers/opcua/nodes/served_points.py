"""The points exposed to clients.

Only two bytes are stored per point; everything else is created on demand.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, NamedTuple

import msgspec

from drivers.opcua.native_types import RANK_STEP
from drivers.opcua.quality import data_value
from drivers.opcua.subscriptions.encoding import encoded_reading, encoded_readings
from drivers.opcua.wire.values import BuiltInType, DataValue
from gateway.core import quality as q
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Layout, Point
from gateway.core.quality import Quality
from gateway.core.snapshot import Snapshot
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.flow.values.image import stale_after_ns

HIDDEN: Final = 0
STALE_QUALITY: Final = q.UNCERTAIN | q.STALE  # quality of a value that is too old


class ExposedColumns(NamedTuple):
    """The type and write access with which each column of a layout is exposed to clients."""

    kinds: bytes  # the kind of each column (see `native_types`); HIDDEN if it is not exposed
    writable: bytes  # 1 for each column that clients may write


class ServedPoint(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A point exposed as an OPC UA variable."""

    name: str  # identifier of its NodeId: `device/tag`
    point: Point
    layout: Layout
    column: int
    type: BuiltInType  # OPC UA type of its values, or of their elements
    rank: int = 0  # the number of dimensions of an array
    is_writable: bool
    conversion: Conversion | None = None  # of written values, if the point is exposed with a `type`
    command_kind: PointKind | None = None  # set for double points and steps, whose commands are codes

    @property
    def kind(self) -> int:
        """The type and the rank in one number."""
        return self.type + RANK_STEP * self.rank

    @property
    def eu_range(self) -> tuple[float, float] | None:
        """The EURange (lowest and highest value in normal operation), or None if it is not configured."""
        low, high = self.point.low, self.point.high
        return None if low is None or high is None else (low, high)


class LastValues:
    """The latest values of one layout. Created once for a block of points, which are then read by column."""

    __slots__ = ("_monotonic_ns", "_oldest_ns", "_quality", "_received_ns", "_source_ns", "values")

    def __init__(self, snapshot: Snapshot, *, now_ns: int, stale_ns: int) -> None:
        """Wrap `snapshot`.

        `now_ns` is monotonic time. Values older than `stale_ns` are stale; 0 means no age limit.
        """
        self.values: Final = snapshot.values
        self._quality: Final = snapshot.quality
        self._source_ns: Final = snapshot.source_ns
        self._received_ns: Final = snapshot.received_ns
        self._monotonic_ns: Final = snapshot.monotonic_ns
        self._oldest_ns: Final = now_ns - stale_ns if stale_ns else None

    def quality(self, column: int) -> Quality:
        """Return a column's quality, downgraded to stale if the value is too old."""
        quality, read_ns = self._quality, self._monotonic_ns
        if not isinstance(quality, int):
            quality = quality[column]
        if self._oldest_ns is not None:
            if not isinstance(read_ns, int):
                read_ns = read_ns[column]
            if read_ns < self._oldest_ns:
                return q.worst(quality, STALE_QUALITY)
        return quality

    def source_time_ns(self, column: int) -> int | None:
        """Return the device's timestamp for a column, or None if the device supplied none."""
        source_ns = self._source_ns
        return source_ns if source_ns is None or isinstance(source_ns, int) else source_ns[column]

    def received_ns(self, column: int) -> int:
        """Return the time at which the gateway read a column, or 0 if it has never been read."""
        received_ns = self._received_ns
        return received_ns if isinstance(received_ns, int) else received_ns[column]

    def data_value(self, column: int, kind: int) -> DataValue:
        """Return a column's value, status and timestamps as a DataValue. See `ServedPoint.kind`."""
        return data_value(
            kind,
            self.values[column],
            self.quality(column),
            self.source_time_ns(column),
            self.received_ns(column),
        )

    def encode_columns(self, kinds: bytes, columns: Sequence[int], *, times: int, now_ns: int) -> list[bytes]:
        """Return the encoded DataValues of several columns.

        `kinds` is the layout's `ExposedColumns.kinds`. `now_ns` is the wall-clock time to use for values that
        have never been read.
        """
        received_ns, read_ns, oldest_ns = self._received_ns, self._monotonic_ns, self._oldest_ns
        # all values come from one scan
        if isinstance(received_ns, int) and isinstance(read_ns, int) and received_ns:
            is_old = oldest_ns is not None and read_ns < oldest_ns
            if not is_old:
                return encoded_readings(
                    kinds, columns, self.values, self._quality, self._source_ns, received_ns, times=times
                )
        return [
            encoded_reading(
                kinds[column],
                self.values[column],
                self.quality(column),
                self.source_time_ns(column),
                self.received_ns(column) or now_ns,
                times=times,
            )
            for column in columns
        ]


class ServedPoints:
    """Looks up exposed points by name and by device."""

    def __init__(
        self,
        exposed: Mapping[Layout, ExposedColumns],
        *,
        calculated: Mapping[str, tuple[Layout, int]],
        periods_ns: Mapping[Layout, int],
        conversions: Mapping[tuple[Layout, int], Conversion] | None = None,
        command_kinds: Mapping[tuple[Layout, int], PointKind] | None = None,
    ) -> None:
        """Index the exposed points.

        `calculated` maps a `device/tag` to the layout and column of the `expr` result that is exposed in its
        place. `periods_ns` holds the scan period of each polled layout; layouts with unsolicited updates have
        no entry.
        """
        self._exposed: Final = exposed
        self._calculated: Final = calculated
        self._periods_ns: Final = periods_ns
        self._conversions: Final = conversions or {}
        self._command_kinds: Final = command_kinds or {}
        self._index: Final = LayoutIndex(layout for layout in exposed if not layout.is_inner)
        self._layouts_by_device: Final[dict[str, list[Layout]]] = {}
        for layout in exposed:
            if not layout.is_inner:
                self._layouts_by_device.setdefault(layout.device, []).append(layout)
        self._calculated_by_device: Final[dict[str, list[str]]] = {}
        for name in calculated:
            self._calculated_by_device.setdefault(name.partition("/")[0], []).append(name)
        self.devices: Final[AbstractSet[str]] = (
            self._layouts_by_device.keys() | self._calculated_by_device.keys()
        )
        self.count: Final = sum(
            len(columns.kinds) - columns.kinds.count(HIDDEN) for columns in exposed.values()
        )

    def locate(self, name: object) -> tuple[Layout, int] | None:
        """Return the layout and column of the point `device/tag`, or None if it is not exposed."""
        if not isinstance(name, str):
            return None
        location = self._calculated.get(name) if self._calculated else None
        if location is None:
            location = self._index.find_point(name)
        return location if location is not None and self._exposed[location[0]].kinds[location[1]] else None

    def kinds(self, layout: Layout) -> bytes:
        """Return the kind of each column of a layout (see `ExposedColumns`)."""
        return self._exposed[layout].kinds

    def find(self, name: str) -> ServedPoint | None:
        """Return the point `device/tag`, or None if it is not exposed."""
        location = self.locate(name)
        return None if location is None else self._at(name, *location)

    @property
    def layouts(self) -> Iterable[Layout]:
        """All layouts that contain an exposed point."""
        return self._exposed.keys()

    def period_ns(self, layout: Layout) -> int:
        """Return a layout's scan period, or 0 if its points can change at any time."""
        return self._periods_ns.get(layout, 0)

    def stale_ns(self, layout: Layout) -> int:
        """Return the age after which a layout's values are stale, or 0 if there is no limit."""
        period_ns = self._periods_ns.get(layout)
        return 0 if period_ns is None else stale_after_ns(period_ns)

    def last_values(self, snapshot: Snapshot, now_ns: int) -> LastValues:
        """Return the latest values of a layout, for reading a block of points. `now_ns` is monotonic time."""
        return LastValues(snapshot, now_ns=now_ns, stale_ns=self.stale_ns(snapshot.layout))

    def _at(self, name: str, layout: Layout, column: int) -> ServedPoint:
        columns = self._exposed[layout]
        return ServedPoint(
            name=name,
            point=layout.points[column],
            layout=layout,
            column=column,
            type=BuiltInType(columns.kinds[column] % RANK_STEP),
            rank=columns.kinds[column] // RANK_STEP,
            is_writable=bool(columns.writable[column]),
            conversion=self._conversions.get((layout, column)),
            command_kind=self._command_kinds.get((layout, column)),
        )

    def point_count(self, device: str) -> int:
        """Return the number of exposed points of a device."""
        kinds = [self._exposed[layout].kinds for layout in self._layouts_by_device.get(device, ())]
        return sum(len(layout_kinds) - layout_kinds.count(HIDDEN) for layout_kinds in kinds) + len(
            self._calculated_by_device.get(device, ())
        )

    def has_writable(self, device: str) -> bool:
        """Return whether a device has a point that clients may write.

        Must be fast: it is called for every browse path to a tag.
        """
        for layout in self._layouts_by_device.get(device, ()):
            columns = self._exposed[layout]
            if any(columns.writable) and any(
                is_writable
                for is_writable, kind in zip(columns.writable, columns.kinds, strict=True)
                if kind != HIDDEN
            ):
                return True
        return any(
            self._at(name, *self._calculated[name]).is_writable
            for name in self._calculated_by_device.get(device, ())
        )

    def of_device(self, device: str) -> Iterator[ServedPoint]:
        """Yield a device's exposed points in scan order.

        They are created lazily because there may be very many.
        """
        for layout in self._layouts_by_device.get(device, ()):
            for column, kind in enumerate(self._exposed[layout].kinds):
                if kind != HIDDEN:
                    yield self._at(layout.points[column].name, layout, column)
        for name in self._calculated_by_device.get(device, ()):
            yield self._at(name, *self._calculated[name])
