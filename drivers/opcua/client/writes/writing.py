"""Write values in the node's own type, without timestamps or status, which many servers reject."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from asyncua import ua

from drivers.opcua.client.connection.session import ServerSession, library_id
from drivers.opcua.client.datatypes.encodable import to_variant
from drivers.opcua.client.datatypes.library_values import library_variant
from drivers.opcua.client.datatypes.type_finder import NodeType, TypeFinder
from drivers.opcua.client.writes.outcomes import good_code, send
from drivers.opcua.wire.status_codes import BAD
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.point import Value


class Writer:
    """Writes values in one session. Each node's type is looked up once and cached."""

    def __init__(self, session: ServerSession, types: TypeFinder) -> None:
        self._session: Final = session
        self._types: Final = types
        self._node_types: Final[dict[NodeId, NodeType]] = {}

    def check(self, node: NodeId, value: Value, last: DataValue | None) -> None:
        """Raise ValueError if a value does not fit the node's type, as far as it is known without a request.

        `last` is the node's last value. If it has another type than the cached one, that is outdated.
        """
        current, cached = self._types.type_of(last.value if last else None), self._node_types.get(node)
        if current and cached and (current.kind, current.is_array) != (cached.kind, cached.is_array):
            del self._node_types[node]
        if node_type := self._node_types.get(node, current):
            to_variant(node_type.kind, value, is_array=node_type.is_array, rank=node_type.rank)

    def forget_types(self) -> None:
        """Discard the cached types, because the server has renumbered its nodes."""
        self._node_types.clear()

    async def prepare(self, node: NodeId, value: Value) -> ua.Variant:
        """Convert a value to the node's type. Raises ValueError if that is not possible."""
        return (await self.prepare_all([node], [value]))[0]

    async def prepare_all(self, nodes: Sequence[NodeId], values: Sequence[Value]) -> list[ua.Variant]:
        """Like `prepare` for each of several nodes, whose types are looked up together."""
        types = {node: self._node_types[node] for node in nodes if node in self._node_types}
        if unknown := [node for node in nodes if node not in types]:
            new = dict(zip(unknown, await self._types.node_types(unknown), strict=True))
            types |= new
            self._node_types.update(new)
        return [
            library_variant(to_variant(known.kind, value, is_array=known.is_array, rank=known.rank))
            for known, value in zip(map(types.__getitem__, nodes), values, strict=True)
        ]

    async def write(self, node: NodeId, prepared: ua.Variant) -> int:
        """Write a prepared value and return its good status code, which need not confirm the write.

        Raises RejectedError, UnconfirmedError, or a connection error.
        """
        (status,) = await self.write_all([node], [prepared])
        return good_code(status)

    async def write_all(self, nodes: Sequence[NodeId], prepared: Sequence[ua.Variant]) -> list[int]:
        """Write prepared values in one request, and return their statuses. Raises as `write`, for all."""
        request: Any = ua.WriteRequest()
        request.Parameters.NodesToWrite = [
            ua.WriteValue(
                NodeId=library_id(node),
                AttributeId=ua.AttributeIds.Value,
                Value=ua.DataValue(Value=variant, StatusCode=None),
            )
            for node, variant in zip(nodes, prepared, strict=True)
        ]
        statuses: list[int] = await send(self._session, request, len(nodes))
        for node, status in zip(nodes, statuses, strict=True):
            if status & BAD:
                self._node_types.pop(node, None)  # a program download may have changed the type
        return statuses
