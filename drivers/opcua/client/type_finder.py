"""Asks a server what its data types are. What it says holds for one session, whose namespaces it names."""

from __future__ import annotations

from collections.abc import Iterable, MutableMapping
from typing import Any, Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.client.node_source import NodeSource, UnknownNode
from drivers.opcua.client.own_types import Shape, StructureField, StructureType, standard_type
from drivers.opcua.client.values import Types, UnfitValue, UnknownType, node_text, plain
from drivers.opcua.wire.standard_ids import HAS_ENCODING, HAS_SUBTYPE
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.structure_source import names_by_encoding
from drivers.opcua.wire.values import BuiltInType, DataValue, ExtensionObject, NodeId, QualifiedName
from gateway.core.errors import RemoteProtocolError

BROWSE_NAME, VALUE, DATA_TYPE, VALUE_RANK, DEFINITION = 3, 13, 14, 15, 23  # attributes
DEPTH_MAX: Final = 20  # of data types, and of structures within each other
_STRUCTURE: Final = 22
_ABSTRACT: Final = {  # types that only stand for several
    24: BuiltInType.VARIANT,
    26: BuiltInType.DOUBLE,
    27: BuiltInType.INT64,
    28: BuiltInType.UINT64,
    29: BuiltInType.INT32,  # Enumeration
}


class NodeType(NamedTuple):
    """What a variable or an argument has."""

    kind: BuiltInType | StructureType
    is_array: bool


class TypeFinder:
    """Of one session."""

    def __init__(self, source: NodeSource, types: MutableMapping[NodeId, StructureType | str]) -> None:
        """`types` is filled in; what it has is of an earlier session."""
        self._source: Final = source
        self._types: Final = types
        self._kinds: Final[dict[NodeId, BuiltInType | StructureType]] = {}  # by data types
        types.clear()

    @property
    def types(self) -> Types:
        """All that are known."""
        return self._types

    async def learn(self, values: Iterable[DataValue]) -> None:
        """Have all structures known that are in these values."""
        for one in values:
            variant = one.value
            if variant is None or variant.type not in {BuiltInType.EXTENSION_OBJECT, BuiltInType.VARIANT}:
                continue
            for part in variant.value if variant.is_array else [variant.value]:
                await self._learn(variant.type, part)

    async def _learn(self, kind: BuiltInType, value: Any) -> None:
        """One may have others within it, which show as it is read."""
        for _ in range(DEPTH_MAX):
            try:
                plain(kind, value, self._types)
            except UnknownType as unknown:
                if unknown.encoding in self._types:
                    return
                self._types[unknown.encoding] = await self._described(unknown.encoding)
            except (UnfitValue, RemoteProtocolError):
                return  # it is shown with the reason
            else:
                return

    async def _described(self, encoding: NodeId) -> StructureType | str:
        """The structure whose octets are called so; its name where the server does not describe it."""
        try:
            owners = await self._source.browse(encoding, reference=HAS_ENCODING, inverse=True)
            # Some servers call octets by the data type itself.
            data_type = owners[0].node_id.node_id if owners else encoding
            kind = await self.kind_of(data_type)
        except (UnknownNode, ValueError):
            return node_text(encoding)
        return kind if isinstance(kind, StructureType) else await self.name_of(data_type)

    async def node_type(self, node: NodeId) -> NodeType:
        """What a variable takes. Raises ValueError where the server does not say."""
        value, data_type, rank = [
            (await self._source.read([node], attribute=attribute))[0]
            for attribute in (VALUE, DATA_TYPE, VALUE_RANK)
        ]
        now = value.value
        if now is not None and now.type and now.type != BuiltInType.EXTENSION_OBJECT:
            return NodeType(now.type, now.is_array)
        wanted = None if data_type.value is None else data_type.value.value
        if not isinstance(wanted, NodeId):
            raise ValueError(f"the server does not say which type it has there: {name_of(data_type.status)}")
        kind = await self.kind_of(wanted)
        if now is not None and now.type and kind == BuiltInType.EXTENSION_OBJECT:  # any structure
            first = next(iter(now.value), None) if now.is_array else now.value
            if isinstance(first, ExtensionObject):
                kind = await self._structure(first.type_id)
        is_array = now.is_array if now is not None and now.type else _number(rank) >= 0
        return NodeType(kind, is_array)

    async def _structure(self, encoding: NodeId) -> StructureType:
        known = _standard(encoding)
        if known is not None:
            return known
        if encoding not in self._types:
            self._types[encoding] = await self._described(encoding)
        found = self._types[encoding]
        if isinstance(found, str):
            raise ValueError(f"the server does not describe its type {found}")
        return found

    async def kind_of(self, data_type: NodeId) -> BuiltInType | StructureType:
        """As what values of a data type are encoded. Raises ValueError where the server does not say."""
        if data_type not in self._kinds:
            self._kinds[data_type] = await self._find_kind(data_type)
        return self._kinds[data_type]

    async def _find_kind(self, data_type: NodeId) -> BuiltInType | StructureType:
        found = data_type
        for _ in range(DEPTH_MAX):
            namespace, number = found
            if namespace == 0 and isinstance(number, int):
                if number in _ABSTRACT:
                    return _ABSTRACT[number]
                if number == _STRUCTURE:
                    return await self._find_structure(data_type)
                if 0 < number <= BuiltInType.DIAGNOSTIC_INFO:
                    return BuiltInType(number)
            try:
                parents = await self._source.browse(found, reference=HAS_SUBTYPE, inverse=True)
            except UnknownNode:
                break
            if not parents:
                break
            found = parents[0].node_id.node_id
        raise ValueError(f"the server does not say what its data type {node_text(data_type)} is")

    async def _find_structure(self, data_type: NodeId) -> BuiltInType | StructureType:
        """A type derived from Structure. EXTENSION_OBJECT: any of them, or one without a description."""
        if data_type == (0, _STRUCTURE):
            return BuiltInType.EXTENSION_OBJECT
        if data_type.namespace == 0:
            for one in await self._source.browse(data_type, reference=HAS_ENCODING):
                if (known := _standard(one.node_id.node_id)) is not None:
                    return known
        (found,) = await self._source.read([data_type], attribute=DEFINITION)
        described: Any = None if found.value is None else found.value.value
        if isinstance(described, ExtensionObject):
            described = structures.decode_extension(described)
        if not isinstance(described, structures.StructureDefinition):
            return BuiltInType.EXTENSION_OBJECT
        made = StructureType(
            await self.name_of(data_type), described.default_encoding_id, Shape(described.structure_type)
        )
        self._kinds[data_type] = made  # before its fields: one of them can be of this type
        for field in described.fields:
            kind = await self.kind_of(field.data_type)
            if field.data_type.namespace == 0 and field.data_type.identifier in {26, 27, 28}:
                kind = BuiltInType.VARIANT  # any number, which says what it is (Part 6, 5.1.5)
            elif field.is_optional and made.shape in {Shape.WITH_SUBTYPES, Shape.UNION_WITH_SUBTYPES}:
                is_structure = isinstance(kind, StructureType) or kind == BuiltInType.EXTENSION_OBJECT
                kind = BuiltInType.EXTENSION_OBJECT if is_structure else BuiltInType.VARIANT
            made.fields.append(StructureField(field.name or "", kind, field.value_rank, field.is_optional))
        return made

    async def name_of(self, node: NodeId) -> str:
        """For people."""
        (found,) = await self._source.read([node], attribute=BROWSE_NAME)
        name = None if found.value is None else found.value.value
        return (name.name if isinstance(name, QualifiedName) else None) or node_text(node)


def _standard(encoding: NodeId) -> StructureType | None:
    number = encoding.identifier
    name = names_by_encoding().get(number) if isinstance(number, int) and not encoding.namespace else None
    return None if name is None else standard_type(name)


def _number(data: DataValue) -> int:
    value = None if data.value is None else data.value.value
    return value if isinstance(value, int) else -1
