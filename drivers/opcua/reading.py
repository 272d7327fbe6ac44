"""Read (Part 4, 5.10.2): any attribute of any node, values of tags by the block."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from drivers.opcua import structures
from drivers.opcua.browsing import check_count
from drivers.opcua.index_range import parse_ranges, within
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.nodes.node import AttributeId, Node, NodeClass, attribute
from drivers.opcua.nodes.served_points import LastValues, ServedPoint
from drivers.opcua.recent_writes import WAIT_S, RecentWrites, Write, is_same
from drivers.opcua.services import Service, ServiceError, ServiceSet, Session
from drivers.opcua.structures import Structure
from drivers.opcua.subscriptions.encoding import TIMES, encoded_value
from drivers.opcua.turns import answer_in_turns
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    EncodedArray,
    LocalizedText,
    QualifiedName,
    Variant,
)
from gateway.core.point import Layout
from gateway.core.role import Role
from gateway.core.snapshot import Snapshot
from gateway.core.tasks import Launch
from gateway.pipeline.flow.point_in_time import Look

# Limit (OPC UA): Nodes in one Read request to the server.
# Beyond: `BadTooManyOperations`.
NODES_MAX: Final = 5_000
"""Attributes in one request."""

LOOK_S: Final = 0.1
"""How often a value that was written is looked for."""

TURN: Final = 500
"""Attributes that are read before others have their turn."""

VALUES_TURN: Final = 2_000
"""The same for values of tags, which are cheaper. Those of one scan are always read in one turn."""

VALUE: Final = int(AttributeId.VALUE)
_DEFAULT_BINARY: Final = "Default Binary"


class Reading(ServiceSet):
    """The service of one server."""

    def __init__(self, space: AddressSpace, *, monotonic_ns: Callable[[], int], launch: Launch) -> None:
        self._space: Final = space
        self._monotonic_ns: Final = monotonic_ns
        self._launch: Final = launch
        self._look: Look | None = None
        self.recent_writes: Final = RecentWrites(space, look=self._snapshot, monotonic_ns=monotonic_ns)

    def bind(self, look: Look) -> None:
        """Where the last values are, from now on."""
        self._look = look

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """As `ServiceSet.services`."""
        return {structures.ReadRequest: self.read}

    def read(self, session: Session, request: structures.ReadRequest, now_ns: int) -> Structure | None:
        """Answer with what is known now. Where much else than values of tags is asked for, it comes later.

        `maxAge` counts only for tags that were just written: see `recent_writes`.
        """
        if not 0 <= request.timestamps_to_return < len(TIMES):
            raise ServiceError(StatusCode.BadTimestampsToReturnInvalid)
        if not request.max_age >= 0:
            raise ServiceError(StatusCode.BadMaxAgeInvalid)
        check_count(len(request.nodes_to_read), NODES_MAX)
        places = (
            self._space.place(one.node_id) for one in request.nodes_to_read if one.attribute_id == VALUE
        )
        if writes := self.recent_writes.outdated(places, max_age_ms=request.max_age):
            self._launch("opcua read after write", self._answer_after(writes, session, request, now_ns))
            return None
        return self._answer(session, request, now_ns)

    async def _answer_after(
        self, writes: list[Write], session: Session, request: structures.ReadRequest, now_ns: int
    ) -> None:
        """Answer once the written tags are read again, well before the client's timeout."""
        started_ns, hint_s = self._monotonic_ns(), request.request_header.timeout_hint / 1000
        response: Structure | ServiceError | None = ServiceError(StatusCode.BadInternalError)
        try:
            await self.recent_writes.refresh(writes, timeout_s=min(WAIT_S, hint_s / 2 or WAIT_S))
            response = self._answer(session, request, now_ns + self._monotonic_ns() - started_ns)
        finally:
            if response is not None:
                session.answer(request, response)

    def _answer(self, session: Session, request: structures.ReadRequest, now_ns: int) -> Structure | None:
        reader = AttributeReader(self, now_ns, may_write=session.role >= Role.OPERATOR)
        response = structures.ReadResponse()
        turns = self._read_each(reader, request, response, now_ns)
        return answer_in_turns(session, request, response, turns, self._launch)

    def _read_each(
        self,
        reader: AttributeReader,
        request: structures.ReadRequest,
        response: structures.ReadResponse,
        now_ns: int,
    ) -> Iterator[None]:
        """Fills the response, and yields whenever others should have their turn. Values of tags come last."""
        wanted = TIMES[request.timestamps_to_return]
        count = len(request.nodes_to_read)
        results = [b""] * count
        blocks: dict[Layout, tuple[list[int], list[int]]] = {}  # where in the answer, and which columns
        find, since, points = self._space.place, 0, self._space.points
        for at, one in enumerate(request.nodes_to_read):
            if (
                one.attribute_id == VALUE
                and not one.index_range
                and not one.data_encoding.name
                and (place := find(one.node_id)) is not None
            ):
                block = blocks.get(place[0])
                if block is None:
                    block = blocks[place[0]] = ([], [])
                block[0].append(at)
                block[1].append(place[1])
                continue
            results[at] = encoded_value(reader.read(one), times=wanted)
            since += 1
            if since == TURN:
                yield
                since = 0
        since = count  # finding the tags was work too
        for layout, (places, columns) in blocks.items():
            if since > VALUES_TURN:
                yield
                since = 0
            if self._space.points is not points:  # a reload between two turns has moved the tags
                yield from self._read_each(reader, request, response, now_ns)
                return
            since += len(columns)
            kinds = self._space.points.points.kinds(layout)
            found = self.last_values(layout).encoded(kinds, columns, times=wanted, now_ns=now_ns)
            for at, octets in zip(places, found, strict=True):
                results[at] = octets
        response.results = EncodedArray(count, b"".join(results))

    def _snapshot(self, layout: Layout) -> Snapshot:
        assert self._look is not None  # bound before the server runs
        return self._look(layout)

    def last_values(self, layout: Layout) -> LastValues:
        """What is known of a layout now."""
        assert self._look is not None  # bound before the server runs
        return self._space.points.points.last_values(self._look(layout), self._monotonic_ns())

    async def shows(self, point: ServedPoint, value: object, *, within_s: float) -> bool:
        """Whether a value that is read from now on is this one, before the time is over."""
        assert self._look is not None  # bound before the server runs
        since_ns = self._monotonic_ns()
        for _ in range(1 + round(within_s / LOOK_S)):
            view = self._look(point.layout)
            read_ns = view.monotonic_ns
            if not isinstance(read_ns, int):
                read_ns = read_ns[point.column]
            if read_ns >= since_ns and is_same(view.values[point.column], value):
                return True
            await asyncio.sleep(LOOK_S)
        return False

    @property
    def space(self) -> AddressSpace:
        """Its nodes."""
        return self._space


class AttributeReader:
    """Reads any attribute of any node, one by one."""

    __slots__ = ("_may_write", "_now_ns", "_reading", "_space")

    def __init__(self, reading: Reading, now_ns: int, *, may_write: bool) -> None:
        self._reading: Final = reading
        self._space: Final = reading.space
        self._now_ns: Final = now_ns
        self._may_write: Final = may_write

    def read(self, asked: structures.ReadValueId) -> DataValue:
        """One attribute with both times."""
        place = None
        if asked.attribute_id == VALUE and not asked.data_encoding.name:
            place = self._space.place(asked.node_id)
        if place is None:
            return self._read_attribute(asked)
        layout, column = place
        kind = BuiltInType(self._space.points.points.kinds(layout)[column])
        found = self._reading.last_values(layout).data_value(column, kind)
        if found.server_time_ns is None:
            found = found._replace(server_time_ns=self._now_ns)
        return self._part(found, asked.index_range) if asked.index_range else found

    def _read_attribute(self, asked: structures.ReadValueId) -> DataValue:
        node = self._space.find(asked.node_id)
        if node is None:
            return self._refused(StatusCode.BadNodeIdUnknown)
        if asked.attribute_id == AttributeId.VALUE and node.node_class == NodeClass.VARIABLE:
            found = self._value(node, asked.data_encoding)
            return self._part(found, asked.index_range) if asked.index_range else found
        variant = attribute(node, asked.attribute_id, may_write=self._may_write)
        if variant is None:
            return self._refused(StatusCode.BadAttributeIdInvalid)
        if asked.data_encoding.name:
            return self._refused(StatusCode.BadDataEncodingInvalid)
        found = DataValue(variant, server_time_ns=self._now_ns)
        return self._part(found, asked.index_range) if asked.index_range else found

    def _value(self, node: Node, encoding: QualifiedName) -> DataValue:
        if not node.is_readable:
            return self._refused(StatusCode.BadNotReadable)
        if encoding.name:
            has_structure = node.value is not None and node.value.type is BuiltInType.EXTENSION_OBJECT
            if not has_structure:
                return self._refused(StatusCode.BadDataEncodingInvalid)
            if encoding != QualifiedName(0, _DEFAULT_BINARY):
                return self._refused(StatusCode.BadDataEncodingUnsupported)
        if node.point is None or not node.shows_text:
            return DataValue(node.value, server_time_ns=self._now_ns)
        point = node.point
        found = self._reading.last_values(point.layout).data_value(point.column, point.type)
        if found.value is None:
            return found
        text = dict(point.point.labels).get(found.value.value)
        return found._replace(value=Variant(BuiltInType.LOCALIZED_TEXT, LocalizedText(text)))

    def _part(self, found: DataValue, text: str) -> DataValue:
        ranges = parse_ranges(text)
        if ranges is None:
            return self._refused(StatusCode.BadIndexRangeInvalid)
        if found.value is None:
            return found
        part = within(found.value, ranges)
        return self._refused(part) if isinstance(part, StatusCode) else found._replace(value=part)

    def _refused(self, status: StatusCode) -> DataValue:
        return DataValue(None, status, server_time_ns=self._now_ns)
