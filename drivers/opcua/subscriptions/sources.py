"""Sample sources for monitored items: a layout column for tag values, and polling for any other attribute."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.nodes.node import AttributeId
from drivers.opcua.nodes.served_points import ServedPoint, ServedPoints
from drivers.opcua.reading import AttributeReader, ReadService
from drivers.opcua.services import Session
from drivers.opcua.subscriptions.aggregating import AggregatedPoint, AggregatePlan
from drivers.opcua.subscriptions.encoding import encoded_value
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.subscriptions.filters import DataFilter
from drivers.opcua.subscriptions.items import MonitoredItem, Source
from drivers.opcua.subscriptions.sampling import SampledLayout
from drivers.opcua.subscriptions.subscription import Subscription
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.role import Role
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

NODE_INTERVAL_NS: Final = 1_000_000_000  # minimum sampling interval for anything other than a tag's value
_INVALID_TARGET: Final = frozenset(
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
    """The sample source of a monitored item, and the properties of the monitored node."""

    source: Source
    name: str  # `device/tag` for a tag; otherwise empty
    column: int
    kind: int  # NULL if a deadband cannot be applied
    value_range: tuple[float, float] | None
    interval_ns: int  # minimum sampling interval


class NodeSource:
    """A `Source` that polls one attribute for a single item at the item's sampling interval."""

    def __init__(self, read: Callable[[], DataValue]) -> None:
        self._read: Final = read
        self._item: MonitoredItem | None = None
        self._next_ns = 0

    def join(self, item: MonitoredItem) -> None:
        """Attach the item and push the current value (see `Source.join`)."""
        self._item = item
        self._poll(item)

    def leave(self, item: MonitoredItem) -> None:  # noqa: ARG002 - this source has only one item
        """Detach the item (see `Source.leave`)."""
        self._item = None

    def sample(self, now_ns: int) -> None:
        """Read the attribute if the sampling interval has elapsed (see `Source.sample`)."""
        if self._item is not None and now_ns >= self._next_ns:
            self._next_ns = now_ns + self._item.interval_ns
            self._poll(self._item)

    def _poll(self, item: MonitoredItem) -> None:
        value = self._read()
        if item.takes_samples:
            item.take(value)
            return
        now = (value.value, value.status, value.source_time_ns)
        if item.last is None or item.filter.passes(item.last, now):
            item.last = now
            item.push(encoded_value(value, times=item.times))


class Sources:
    """Creates and caches the sample sources of one server."""

    def __init__(self, reading: ReadService, clock: Clock) -> None:
        self._reading: Final = reading
        self._clock: Final = clock
        self._get_snapshot: SnapshotGetter | None = None
        self._layouts: dict[Layout, SampledLayout] = {}
        # sources of the previous configuration, during a reload
        self._previous_layouts: dict[Layout, SampledLayout] = {}
        self._points: list[ServedPoints] = []  # the current points, after the previous ones during a reload

    @property
    def _space(self) -> AddressSpace:
        return self._reading.space

    def bind(self, look: SnapshotGetter) -> None:
        """Switch to a new snapshot lookup.

        The caller then calls `follow` for each item, and finally `end_reload`.
        """
        self._get_snapshot = look
        self._previous_layouts |= self._layouts
        self._layouts = {}
        self._points.append(self._space.points.points)

    def end_reload(self) -> None:
        """Release the previous sources once all items have been moved."""
        self._previous_layouts = {}
        del self._points[:-1]

    def find(self, session: Session, read_id: structures.ReadValueId) -> MonitoredSource:
        """Return the source for a node attribute.

        Raises `SubscriptionError` if the node, attribute, index range or encoding is invalid.
        """
        if (
            read_id.attribute_id == AttributeId.VALUE
            and not read_id.index_range
            and not read_id.data_encoding.name
        ):
            point = self._space.point(read_id.node_id)
            if point is not None:
                return self._source_for_point(point)
        may_write = session.role >= Role.OPERATOR

        def read() -> DataValue:
            return AttributeReader(self._reading, self._clock.wall_ns(), may_write=may_write).read(read_id)

        status = read().status
        if status in _INVALID_TARGET:
            raise SubscriptionError(StatusCode(status))
        return MonitoredSource(NodeSource(read), "", 0, BuiltInType.NULL, None, NODE_INTERVAL_NS)

    def source_of(self, item: MonitoredItem) -> MonitoredSource:
        """Return the source of an existing item, in order to modify its parameters."""
        point = self._space.points.points.find(item.name) if item.name else None
        if point is None:
            return MonitoredSource(
                item.source, item.name, item.column, BuiltInType.NULL, None, NODE_INTERVAL_NS
            )
        return self._source_for_point(point)

    def aggregating_source(self, monitored: MonitoredSource, plan: AggregatePlan) -> AggregatedPoint:
        """Return a source that aggregates the samples of another source per interval."""
        return AggregatedPoint(
            monitored.source, monitored.column, plan, name=monitored.name, wall_ns=self._clock.wall_ns
        )

    def follow(self, subscription: Subscription, item: MonitoredItem) -> None:
        """Move an item to its tag's current source after a reload, which may have moved or
        removed the tag.
        """
        if not item.name:
            return
        samples = item.source.samples if isinstance(item.source, AggregatedPoint) else None
        sampled = item if samples is None else samples
        location = self._space.points.points.locate(item.name)
        source: Source = NodeSource(lambda: _GONE) if location is None else self._layout(location[0])
        column = 0 if location is None else location[1]
        new_filter = self._filter_for_new_semantics(item)
        if source is sampled.source and column == sampled.column and new_filter is None:
            return
        if samples is None:
            subscription.move(item, source, column, new_filter)
        else:
            samples.move(source, column)

    def _filter_for_new_semantics(self, item: MonitoredItem) -> DataFilter | None:
        """Return the item's new filter if the unit, range or labels of its tag have changed (Part 8, 5.2)."""
        point = self._space.points.points.find(item.name)
        if point is None:
            return None
        new_filter = item.filter.with_range(point.eu_range)
        previous = filter(None, (points.find(item.name) for points in self._points[:-1]))
        is_changed = any(_semantics(old) != _semantics(point) for old in previous)
        return new_filter if is_changed or new_filter != item.filter else None

    def _source_for_point(self, point: ServedPoint) -> MonitoredSource:
        period_ns = self._space.points.points.period_ns(point.layout)
        source = self._layout(point.layout)
        return MonitoredSource(source, point.name, point.column, point.kind, point.eu_range, period_ns)

    def _layout(self, layout: Layout) -> SampledLayout:
        sampled = self._layouts.get(layout)
        if sampled is None:
            assert self._get_snapshot is not None  # `bind` is called before the server starts
            snapshot, points = self._get_snapshot(layout), self._space.points.points
            kinds = [kind or None for kind in points.kinds(layout)]
            sampled = self._previous_layouts.get(layout)
            if sampled is None or not sampled.matches(snapshot, kinds):
                sampled = SampledLayout(
                    snapshot,
                    kinds,
                    period_ns=points.period_ns(layout),
                    stale_ns=points.stale_ns(layout),
                )
            self._layouts[layout] = sampled
        return sampled


def _semantics(served: ServedPoint) -> object:
    return served.point.unit, served.eu_range, served.point.labels
