"""Where the samples of a node come from: a column of a layout, or any attribute, read again and again."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.nodes.node import AttributeId
from drivers.opcua.nodes.served_points import ServedPoint
from drivers.opcua.reading import AttributeReader, Reading
from drivers.opcua.services import Session
from drivers.opcua.subscriptions.aggregating import AggregatedPoint, Plan
from drivers.opcua.subscriptions.encoding import encoded_value
from drivers.opcua.subscriptions.items import MonitoredItem, Source
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.subscriptions.sampling import SampledLayout
from drivers.opcua.subscriptions.subscription import Subscription
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.role import Role
from gateway.pipeline.flow.point_in_time import Look

NODE_INTERVAL_NS: Final = 1_000_000_000  # how often anything but the value of a tag is read, at most
_NO_SUCH: Final = frozenset(
    {
        StatusCode.BadNodeIdInvalid,
        StatusCode.BadNodeIdUnknown,
        StatusCode.BadAttributeIdInvalid,
        StatusCode.BadIndexRangeInvalid,
        StatusCode.BadDataEncodingInvalid,
        StatusCode.BadDataEncodingUnsupported,
    }
)
_GONE: Final = DataValue(None, StatusCode.BadNodeIdUnknown)


class MonitoredSource(NamedTuple):
    """What an item monitors."""

    source: Source
    name: str  # of a tag, `device/tag`; else empty
    column: int
    kind: BuiltInType  # NULL: nothing that has a deadband
    value_range: tuple[float, float] | None
    interval_ns: int  # the shortest


class NodeSource:
    """One item whose attribute is read at its interval."""

    def __init__(self, read: Callable[[], DataValue]) -> None:
        self._read: Final = read
        self._item: MonitoredItem | None = None
        self._next_ns = 0

    def join(self, item: MonitoredItem) -> None:
        """As `Source.join`."""
        self._item = item
        self._look(item)

    def leave(self, item: MonitoredItem) -> None:  # noqa: ARG002 - there is only one
        """As `Source.leave`."""
        self._item = None

    def sample(self, now_ns: int) -> None:
        """As `Source.sample`."""
        if self._item is not None and now_ns >= self._next_ns:
            self._next_ns = now_ns + self._item.interval_ns
            self._look(self._item)

    def _look(self, item: MonitoredItem) -> None:
        found = self._read()
        if item.takes_samples:
            item.take(found)
            return
        now = (found.value, found.status, found.source_time_ns)
        if item.last is None or item.filter.passes(item.last, now):
            item.last = now
            item.push(encoded_value(found, times=item.times))


class Sources:
    """Those of one server."""

    def __init__(self, reading: Reading, clock: Clock) -> None:
        self._reading: Final = reading
        self._clock: Final = clock
        self._look: Look | None = None
        self._layouts: dict[Layout, SampledLayout] = {}
        self._before: dict[Layout, SampledLayout] = {}  # while a reload changes them

    @property
    def _space(self) -> AddressSpace:
        return self._reading.space

    def bind(self, look: Look) -> None:
        """Where the last values are, from now on. `follow` has each item sampled there, then `end_reload`."""
        self._look = look
        self._before |= self._layouts
        self._layouts = {}

    def end_reload(self) -> None:
        """All items were moved."""
        self._before = {}

    def find(self, session: Session, asked: structures.ReadValueId) -> MonitoredSource:
        """Raises `Refused` where there is no such thing."""
        if asked.attribute_id == AttributeId.VALUE and not asked.index_range and not asked.data_encoding.name:
            point = self._space.point(asked.node_id)
            if point is not None:
                return self._found(point)
        may_write = session.role >= Role.OPERATOR

        def read() -> DataValue:
            return AttributeReader(self._reading, self._clock.wall_ns(), may_write=may_write).read(asked)

        status = read().status
        if status in _NO_SUCH:
            raise Refused(StatusCode(status))
        return MonitoredSource(NodeSource(read), "", 0, BuiltInType.NULL, None, NODE_INTERVAL_NS)

    def again(self, item: MonitoredItem) -> MonitoredSource:
        """What an item monitors, for other settings of it."""
        point = self._space.points.points.find(item.name) if item.name else None
        if point is None:
            return MonitoredSource(
                item.source, item.name, item.column, BuiltInType.NULL, None, NODE_INTERVAL_NS
            )
        return self._found(point)

    def aggregated(self, found: MonitoredSource, plan: Plan) -> AggregatedPoint:
        """The same, an interval at a time."""
        return AggregatedPoint(found.source, found.column, plan, name=found.name, wall_ns=self._clock.wall_ns)

    def follow(self, subscription: Subscription, item: MonitoredItem) -> None:
        """A reload may have moved its tag, or taken it away."""
        if not item.name:
            return
        samples = item.source.samples if isinstance(item.source, AggregatedPoint) else None
        sampled = item if samples is None else samples
        place = self._space.points.points.place(item.name)
        source: Source = NodeSource(lambda: _GONE) if place is None else self._layout(place[0])
        column = 0 if place is None else place[1]
        if source is sampled.source and column == sampled.column:
            return
        if samples is None:
            subscription.move(item, source, column)
        else:
            samples.move(source, column)

    def _found(self, point: ServedPoint) -> MonitoredSource:
        period_ns = self._space.points.points.period_ns(point.layout)
        source = self._layout(point.layout)
        return MonitoredSource(source, point.name, point.column, point.type, point.eu_range, period_ns)

    def _layout(self, layout: Layout) -> SampledLayout:
        found = self._layouts.get(layout)
        if found is None:
            assert self._look is not None  # bound before the server runs
            snapshot, points = self._look(layout), self._space.points.points
            kinds = [BuiltInType(kind) if kind else None for kind in points.kinds(layout)]
            found = self._before.get(layout)
            if found is None or not found.is_of(snapshot, kinds):
                found = SampledLayout(
                    snapshot,
                    kinds,
                    period_ns=points.period_ns(layout),
                    stale_ns=points.stale_ns(layout),
                )
            self._layouts[layout] = found
        return found
