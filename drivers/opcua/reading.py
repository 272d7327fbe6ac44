"""The Read service (Part 4, 5.10.2).

It reads any attribute of any node, and tag values in batches per layout.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from drivers.opcua import structures
from drivers.opcua.batched_responses import respond_in_batches
from drivers.opcua.browsing import check_count
from drivers.opcua.index_range import apply_ranges, parse_ranges
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.nodes.node import AttributeId, Node, NodeClass, attribute
from drivers.opcua.nodes.served_points import LastValues
from drivers.opcua.recent_writes import WAIT_S, RecentWrites
from drivers.opcua.services import Service, ServiceError, ServiceSet, Session
from drivers.opcua.structures import Structure
from drivers.opcua.subscriptions.encoding import TIMES, encoded_value
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    EncodedArray,
    LocalizedText,
    QualifiedName,
    Variant,
)
from gateway.core.command import Command
from gateway.core.point import Layout
from gateway.core.role import Role
from gateway.core.snapshot import Snapshot
from gateway.core.tasks import Launch
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

# Limit (OPC UA): Nodes in one Read request to the server.
# Beyond: `BadTooManyOperations`.
NODES_MAX: Final = 5_000
"""Maximum number of attributes in one request."""

ATTRIBUTES_PER_BATCH: Final = 500
"""Number of attributes to read before yielding to the event loop."""

VALUES_PER_BATCH: Final = 2_000
"""Number of tag values to read before yielding to the event loop.

One scan's values are always read together.
"""

VALUE: Final = int(AttributeId.VALUE)
_DEFAULT_BINARY: Final = "Default Binary"


class ReadService(ServiceSet):
    """The Read service of a server."""

    def __init__(self, space: AddressSpace, *, monotonic_ns: Callable[[], int], launch: Launch) -> None:
        self._space: Final = space
        self._monotonic_ns: Final = monotonic_ns
        self._launch: Final = launch
        self._get_snapshot: SnapshotGetter | None = None
        self.recent_writes: Final = RecentWrites(
            space, get_snapshot=self._snapshot, monotonic_ns=monotonic_ns
        )

    def bind(self, look: SnapshotGetter) -> None:
        """Set the function that returns the last values of a layout."""
        self._get_snapshot = look

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """The handler for each request type."""
        return {structures.ReadRequest: self.read}

    def read(self, session: Session, request: structures.ReadRequest, now_ns: int) -> Structure | None:
        """Handle Read from the cached values.

        Return None if the response is sent later, as for a large request.

        `maxAge` applies only to tags that were just written: see `recent_writes`.
        """
        if not 0 <= request.timestamps_to_return < len(TIMES):
            raise ServiceError(StatusCode.BadTimestampsToReturnInvalid)
        if not request.max_age >= 0:
            raise ServiceError(StatusCode.BadMaxAgeInvalid)
        check_count(len(request.nodes_to_read), NODES_MAX)
        positions = (
            self._space.locate(item.node_id) for item in request.nodes_to_read if item.attribute_id == VALUE
        )
        if writes := self.recent_writes.outdated(positions, max_age_ms=request.max_age):
            self._launch(
                "opcua read after write", self._respond_after_refresh(writes, session, request, now_ns)
            )
            return None
        return self._respond(session, request, now_ns)

    async def _respond_after_refresh(
        self, writes: list[Command], session: Session, request: structures.ReadRequest, now_ns: int
    ) -> None:
        """Respond once the written tags have been read again, but well before the client's timeout."""
        started_ns, hint_s = self._monotonic_ns(), request.request_header.timeout_hint / 1000
        response: Structure | ServiceError | None = ServiceError(StatusCode.BadInternalError)
        try:
            await self.recent_writes.wait(writes, timeout_s=min(WAIT_S, hint_s / 2 or WAIT_S))
            response = self._respond(session, request, now_ns + self._monotonic_ns() - started_ns)
        finally:
            if response is not None:
                session.respond(request, response)

    def _respond(self, session: Session, request: structures.ReadRequest, now_ns: int) -> Structure | None:
        reader = AttributeReader(self, now_ns, may_write=session.role >= Role.OPERATOR)
        response = structures.ReadResponse()
        turns = self._read_each(reader, request, response, now_ns)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _read_each(
        self,
        reader: AttributeReader,
        request: structures.ReadRequest,
        response: structures.ReadResponse,
        now_ns: int,
    ) -> Iterator[None]:
        """Read each item into `response`, yielding periodically so that other tasks can run.

        Tag values are read last.
        """
        requested_times = TIMES[request.timestamps_to_return]
        count = len(request.nodes_to_read)
        results = [b""] * count
        # per layout: indices in the results, and columns
        blocks: dict[Layout, tuple[list[int], list[int]]] = {}
        find, since, points = self._space.locate, 0, self._space.points
        for at, item in enumerate(request.nodes_to_read):
            if (
                item.attribute_id == VALUE
                and not item.index_range
                and not item.data_encoding.name
                and (position := find(item.node_id)) is not None
            ):
                block = blocks.get(position[0])
                if block is None:
                    block = blocks[position[0]] = ([], [])
                block[0].append(at)
                block[1].append(position[1])
                continue
            results[at] = encoded_value(reader.read(item), times=requested_times)
            since += 1
            if since == ATTRIBUTES_PER_BATCH:
                yield
                since = 0
        since = count  # looking up the tags also counts as work
        for layout, (positions, columns) in blocks.items():
            if since > VALUES_PER_BATCH:
                yield
                since = 0
            if self._space.points is not points:  # a reload moved the tags while this generator was suspended
                yield from self._read_each(reader, request, response, now_ns)
                return
            since += len(columns)
            kinds = self._space.points.points.kinds(layout)
            encoded = self.last_values(layout).encode_columns(
                kinds, columns, times=requested_times, now_ns=now_ns
            )
            for at, octets in zip(positions, encoded, strict=True):
                results[at] = octets
        response.results = EncodedArray(count, b"".join(results))

    def _snapshot(self, layout: Layout) -> Snapshot:
        assert self._get_snapshot is not None  # `bind` is called before the server runs
        return self._get_snapshot(layout)

    def last_values(self, layout: Layout) -> LastValues:
        """Return the last values of a layout."""
        assert self._get_snapshot is not None  # `bind` is called before the server runs
        return self._space.points.points.last_values(self._get_snapshot(layout), self._monotonic_ns())

    @property
    def space(self) -> AddressSpace:
        """The address space that this service reads."""
        return self._space


class AttributeReader:
    """Reads individual attributes of any node."""

    __slots__ = ("_may_write", "_now_ns", "_reading", "_space")

    def __init__(self, reading: ReadService, now_ns: int, *, may_write: bool) -> None:
        self._reading: Final = reading
        self._space: Final = reading.space
        self._now_ns: Final = now_ns
        self._may_write: Final = may_write

    def read(self, item: structures.ReadValueId) -> DataValue:
        """Read one attribute, including its source and server timestamps."""
        position = None
        if item.attribute_id == VALUE and not item.data_encoding.name:
            position = self._space.locate(item.node_id)
        if position is None:
            return self._read_attribute(item)
        layout, column = position
        kind = self._space.points.points.kinds(layout)[column]
        result = self._reading.last_values(layout).data_value(column, kind)
        if result.server_time_ns is None:
            result = result._replace(server_time_ns=self._now_ns)
        return self._apply_index_range(result, item.index_range) if item.index_range else result

    def _read_attribute(self, item: structures.ReadValueId) -> DataValue:
        node = self._space.find(item.node_id)
        if node is None:
            return self._error_value(StatusCode.BadNodeIdUnknown)
        if item.attribute_id == AttributeId.VALUE and node.node_class == NodeClass.VARIABLE:
            result = self._value(node, item.data_encoding)
            return self._apply_index_range(result, item.index_range) if item.index_range else result
        variant = attribute(node, item.attribute_id, may_write=self._may_write)
        if variant is None:
            return self._error_value(StatusCode.BadAttributeIdInvalid)
        if item.data_encoding.name:
            return self._error_value(StatusCode.BadDataEncodingInvalid)
        result = DataValue(variant, server_time_ns=self._now_ns)
        return self._apply_index_range(result, item.index_range) if item.index_range else result

    def _value(self, node: Node, encoding: QualifiedName) -> DataValue:
        if not node.is_readable:
            return self._error_value(StatusCode.BadNotReadable)
        if encoding.name:
            has_structure = node.value is not None and node.value.type is BuiltInType.EXTENSION_OBJECT
            if not has_structure:
                return self._error_value(StatusCode.BadDataEncodingInvalid)
            if encoding != QualifiedName(0, _DEFAULT_BINARY):
                return self._error_value(StatusCode.BadDataEncodingUnsupported)
        if node.point is None or not node.shows_text:
            return DataValue(node.value, server_time_ns=self._now_ns)
        point = node.point
        result = self._reading.last_values(point.layout).data_value(point.column, point.kind)
        if result.value is None:
            return result
        text = dict(point.point.labels).get(result.value.value)
        return result._replace(value=Variant(BuiltInType.LOCALIZED_TEXT, LocalizedText(text)))

    def _apply_index_range(self, result: DataValue, text: str) -> DataValue:
        ranges = parse_ranges(text)
        if ranges is None:
            return self._error_value(StatusCode.BadIndexRangeInvalid)
        if result.value is None:
            return result
        part = apply_ranges(result.value, ranges)
        return self._error_value(part) if isinstance(part, StatusCode) else result._replace(value=part)

    def _error_value(self, status: StatusCode) -> DataValue:
        return DataValue(None, status, server_time_ns=self._now_ns)
