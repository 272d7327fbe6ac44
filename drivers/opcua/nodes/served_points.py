"""The points that clients see. Two octets are kept for each; the rest is made when somebody asks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, NamedTuple

import msgspec

from drivers.opcua.quality import data_value
from drivers.opcua.subscriptions.encoding import encoded_reading, encoded_readings
from drivers.opcua.wire.values import BuiltInType, DataValue
from gateway.core import quality as q
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import Layout, Point
from gateway.core.quality import Quality
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.image import stale_after_ns

HIDDEN: Final = 0
OLD: Final = q.UNCERTAIN | q.STALE  # what age adds to a quality


class ShownColumns(NamedTuple):
    """Which points of a layout clients see, by column."""

    kinds: bytes  # the `BuiltInType` of each; HIDDEN: clients do not see it
    writable: bytes  # 1: clients may write it


class ServedPoint(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One point as a variable."""

    name: str  # `device/tag`, its NodeId
    point: Point
    layout: Layout
    column: int
    type: BuiltInType  # of its values
    is_writable: bool

    @property
    def eu_range(self) -> tuple[float, float] | None:
        """Its EURange: lowest and highest value in normal operation; None if the configuration has none."""
        low, high = self.point.low, self.point.high
        return None if low is None or high is None else (low, high)


class LastValues:
    """What is known of one layout now. Made once for a block of points; each is then read by its column."""

    __slots__ = ("_monotonic_ns", "_oldest_ns", "_quality", "_received_ns", "_source_ns", "values")

    def __init__(self, snapshot: Snapshot, *, now_ns: int, stale_ns: int) -> None:
        """`now_ns`: monotonic. `stale_ns`: how old what was read may be; 0: any age."""
        self.values: Final = snapshot.values
        self._quality: Final = snapshot.quality
        self._source_ns: Final = snapshot.source_ns
        self._received_ns: Final = snapshot.received_ns
        self._monotonic_ns: Final = snapshot.monotonic_ns
        self._oldest_ns: Final = now_ns - stale_ns if stale_ns else None

    def quality(self, column: int) -> Quality:
        """With what its age adds to it."""
        quality, read_ns = self._quality, self._monotonic_ns
        if not isinstance(quality, int):
            quality = quality[column]
        if self._oldest_ns is not None:
            if not isinstance(read_ns, int):
                read_ns = read_ns[column]
            if read_ns < self._oldest_ns:
                return q.worst(quality, OLD)
        return quality

    def source_time_ns(self, column: int) -> int | None:
        """The device's time; None if it gave none."""
        source_ns = self._source_ns
        return source_ns if source_ns is None or isinstance(source_ns, int) else source_ns[column]

    def received_ns(self, column: int) -> int:
        """When the gateway read it; 0 if it never did."""
        received_ns = self._received_ns
        return received_ns if isinstance(received_ns, int) else received_ns[column]

    def data_value(self, column: int, kind: BuiltInType) -> DataValue:
        """All of it, as clients get it. `kind` is the `type` of the point."""
        return data_value(
            kind,
            self.values[column],
            self.quality(column),
            self.source_time_ns(column),
            self.received_ns(column),
        )

    def encoded(self, kinds: bytes, columns: Sequence[int], *, times: int, now_ns: int) -> list[bytes]:
        """The same as octets, for many columns at once. `kinds`: as `ShownColumns` has them.

        `now_ns`: the wall clock, for what was never read.
        """
        received_ns, read_ns, oldest_ns = self._received_ns, self._monotonic_ns, self._oldest_ns
        if isinstance(received_ns, int) and isinstance(read_ns, int) and received_ns:  # of one scan
            is_old = oldest_ns is not None and read_ns < oldest_ns
            if not is_old:
                return encoded_readings(
                    kinds, columns, self.values, self._quality, self._source_ns, received_ns, times=times
                )
        return [
            encoded_reading(
                BuiltInType(kinds[column]),
                self.values[column],
                self.quality(column),
                self.source_time_ns(column),
                self.received_ns(column) or now_ns,
                times=times,
            )
            for column in columns
        ]


class ServedPoints:
    """Finds points by name and by device."""

    def __init__(
        self,
        shown: Mapping[Layout, ShownColumns],
        *,
        calculated: Mapping[str, tuple[Layout, int]],
        periods_ns: Mapping[Layout, int],
    ) -> None:
        """`calculated`: the result of an `expr` that shows in place of a tag, by the tag's `device/tag`.
        `periods_ns`: how often a layout is read. Those that report by themselves have none.
        """
        self._shown: Final = shown
        self._calculated: Final = calculated
        self._periods_ns: Final = periods_ns
        self._index: Final = LayoutIndex(layout for layout in shown if not layout.is_inner)
        self._of_device: Final[dict[str, list[Layout]]] = {}
        for layout in shown:
            if not layout.is_inner:
                self._of_device.setdefault(layout.device, []).append(layout)
        self._calculated_of: Final[dict[str, list[str]]] = {}
        for name in calculated:
            self._calculated_of.setdefault(name.partition("/")[0], []).append(name)
        self.devices: Final[AbstractSet[str]] = self._of_device.keys() | self._calculated_of.keys()
        self.count: Final = sum(len(one.kinds) - one.kinds.count(HIDDEN) for one in shown.values())

    def place(self, name: object) -> tuple[Layout, int] | None:
        """Layout and column of the point `device/tag`; None if clients see no such point."""
        if not isinstance(name, str):
            return None
        where = self._calculated.get(name) if self._calculated else None
        if where is None:
            where = self._index.named(name)
        return where if where is not None and self._shown[where[0]].kinds[where[1]] else None

    def kinds(self, layout: Layout) -> bytes:
        """The types of its points, as `ShownColumns` has them."""
        return self._shown[layout].kinds

    def find(self, name: str) -> ServedPoint | None:
        """The point `device/tag`; None if clients see no such point."""
        where = self.place(name)
        return None if where is None else self._at(name, *where)

    @property
    def layouts(self) -> Iterable[Layout]:
        """All that have one of them."""
        return self._shown.keys()

    def period_ns(self, layout: Layout) -> int:
        """How often the points of a layout are read; 0 if they can change at any time."""
        return self._periods_ns.get(layout, 0)

    def stale_ns(self, layout: Layout) -> int:
        """How old what was read of a layout may be; 0: any age."""
        period_ns = self._periods_ns.get(layout)
        return 0 if period_ns is None else stale_after_ns(period_ns)

    def last_values(self, snapshot: Snapshot, now_ns: int) -> LastValues:
        """What is known of a layout, for a block of points. `now_ns`: monotonic."""
        return LastValues(snapshot, now_ns=now_ns, stale_ns=self.stale_ns(snapshot.layout))

    def _at(self, name: str, layout: Layout, column: int) -> ServedPoint:
        shown = self._shown[layout]
        return ServedPoint(
            name=name,
            point=layout.points[column],
            layout=layout,
            column=column,
            type=BuiltInType(shown.kinds[column]),
            is_writable=bool(shown.writable[column]),
        )

    def count_of(self, device: str) -> int:
        """How many points a device has here."""
        kinds = [self._shown[layout].kinds for layout in self._of_device.get(device, ())]
        return sum(len(one) - one.count(HIDDEN) for one in kinds) + len(self._calculated_of.get(device, ()))

    def has_writable(self, device: str) -> bool:
        """Whether clients may write a point of a device. Quick: it is asked for each path to a tag."""
        for layout in self._of_device.get(device, ()):
            shown = self._shown[layout]
            if any(shown.writable) and any(
                may for may, kind in zip(shown.writable, shown.kinds, strict=True) if kind != HIDDEN
            ):
                return True
        return any(
            self._at(name, *self._calculated[name]).is_writable
            for name in self._calculated_of.get(device, ())
        )

    def of_device(self, device: str) -> Iterator[ServedPoint]:
        """Its points, in the order in which they are read. One by one: there may be very many."""
        for layout in self._of_device.get(device, ()):
            for column, kind in enumerate(self._shown[layout].kinds):
                if kind != HIDDEN:
                    yield self._at(layout.points[column].name, layout, column)
        for name in self._calculated_of.get(device, ()):
            yield self._at(name, *self._calculated[name])
