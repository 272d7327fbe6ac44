"""Look up the data types of a server.

The results use a session's namespace indices, so are valid only for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, MutableMapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from drivers.opcua import structures
from drivers.opcua.client.addressing.node_source import targets
from drivers.opcua.client.addressing.variables import Source, children
from drivers.opcua.client.datatypes.custom_types import Shape, StructureField, StructureType, standard_type
from drivers.opcua.client.datatypes.dictionary_finder import DictionaryFinder
from drivers.opcua.client.datatypes.values import (
    Types,
    UnknownStructureError,
    ValueConversionError,
    node_text,
    to_python_value,
)
from drivers.opcua.wire.standard_ids import HAS_ENCODING, HAS_SUBTYPE
from drivers.opcua.wire.status_codes import StatusCode, name_of
from drivers.opcua.wire.structure_source import names_by_encoding
from drivers.opcua.wire.values import (
    NULL_NODE_ID,
    BuiltInType,
    DataValue,
    ExtensionObject,
    NodeId,
    QualifiedName,
    Variant,
)
from gateway.core.errors import RemoteProtocolError

Kind: TypeAlias = BuiltInType | StructureType

BROWSE_NAME, VALUE, DATA_TYPE, VALUE_RANK, DEFINITION = 3, 13, 14, 15, 23  # attribute IDs
DEPTH_MAX: Final = 20  # maximum depth of the type hierarchy and of nested structures
DATA_TYPES_MAX: Final = 10_000  # maximum types visited in a search of the type hierarchy
_STRUCTURE: Final = NodeId(0, 22)
_BASE_DATA_TYPE: Final = NodeId(0, 24)
_ABSTRACT: Final = {  # abstract types and the built-in types used for them
    24: BuiltInType.VARIANT,
    26: BuiltInType.DOUBLE,
    27: BuiltInType.INT64,
    28: BuiltInType.UINT64,
    29: BuiltInType.INT32,  # Enumeration
}
_REQUEST_REJECTED: Final = frozenset(  # the session survives these, and a retry would fail the same way
    {
        StatusCode.BadEncodingLimitsExceeded,
        StatusCode.BadResponseTooLarge,
        StatusCode.BadServiceUnsupported,
        StatusCode.BadUserAccessDenied,
    }
)


class NodeType(NamedTuple):
    """The type of a variable. `rank` is the required number of array dimensions, or 0 for any."""

    kind: Kind
    is_array: bool
    rank: int = 0


class TypeFinder:
    """Looks up and caches the data types of one session. Several tasks may use it concurrently."""

    def __init__(self, source: Source, types: MutableMapping[NodeId, StructureType | str]) -> None:
        """`types` is cleared, then filled in as structures are found."""
        self._source: Final = source
        self._types: Final = types
        self._dictionaries = DictionaryFinder(source)
        self._kinds: Final[dict[NodeId, Kind]] = {}  # by data type
        self._supertypes: dict[NodeId, NodeId] | None = None
        self._lock: Final = asyncio.Lock()  # other tasks must not see a structure without all its fields
        types.clear()

    @property
    def types(self) -> Types:
        """The structures found so far, by encoding."""
        return self._types

    async def forget(self) -> None:
        """Discard all types, because a new program may use their NodeIds for other types."""
        async with self._lock:
            self._types.clear()
            self._kinds.clear()
            self._dictionaries, self._supertypes = DictionaryFinder(self._source), None

    async def learn(self, values: Iterable[DataValue]) -> None:
        """Look up the types of all structures in these values."""
        await self.learn_variables((None, data) for data in values)

    async def learn_variables(self, values: Iterable[tuple[NodeId | None, DataValue]]) -> None:
        """Look up the structure types in variables' values.

        A variable's DataType saves a search of all data types.
        """
        for node, data in values:
            variant = data.value
            if variant is None or variant.type not in {BuiltInType.EXTENSION_OBJECT, BuiltInType.VARIANT}:
                continue
            for part in variant.value if variant.is_array else [variant.value]:
                await self._learn(variant.type, part, node)

    async def _learn(self, kind: BuiltInType, value: Any, variable: NodeId | None) -> None:
        """Look up a value's structure types one by one: a nested one appears only once the outer one can be
        decoded.
        """
        for _ in range(DEPTH_MAX):
            try:
                to_python_value(kind, value, self._types)
            except UnknownStructureError as unknown:
                await self._by_encoding(unknown.encoding, variable)
            except (ValueConversionError, RemoteProtocolError):
                return  # the tag reports the reason
            else:
                return

    def type_of(self, variant: Variant | None) -> NodeType | None:
        """Return the type that a value shows, with any rank, or None if finding it needs a request."""
        if variant is None or not variant.type:
            return None
        if variant.type != BuiltInType.EXTENSION_OBJECT:
            return NodeType(variant.type, variant.is_array)
        first = next(iter(variant.value), None) if variant.is_array else variant.value
        if not isinstance(first, ExtensionObject):
            return None
        structure = _standard(first.type_id) or self._types.get(first.type_id)
        return NodeType(structure, variant.is_array) if isinstance(structure, StructureType) else None

    async def node_type(self, node: NodeId) -> NodeType:
        """Return the type in which a variable is written.

        Raises ValueError if the server does not specify it.
        """
        return (await self.node_types([node]))[0]

    async def node_types(self, nodes: Sequence[NodeId]) -> list[NodeType]:
        """Like `node_type` for each of several variables, with three reads for all."""
        columns = [
            await self._source.read(nodes, attribute=attribute)
            for attribute in (VALUE, DATA_TYPE, VALUE_RANK)
        ]
        return [await self._type_from(node, *row) for node, *row in zip(nodes, *columns, strict=True)]

    async def _type_from(
        self, node: NodeId, current: DataValue, data_type: DataValue, declared: DataValue
    ) -> NodeType:
        rank, variant = declared.content, current.value
        rank = rank if isinstance(rank, int) else -1
        is_array = rank >= 0
        if variant is not None and variant.type:
            is_array = variant.is_array
            if is_array and variant.value and (rank > 0 or variant.dimensions):
                # accept writes in the same shape as the value that was read
                rank = len(variant.dimensions or [0])
            if variant.type != BuiltInType.EXTENSION_OBJECT:
                return NodeType(variant.type, is_array, max(rank, 0))
        first = (
            None
            if variant is None
            else next(iter(variant.value), None)
            if variant.is_array
            else variant.value
        )
        if isinstance(first, ExtensionObject):
            structure = _standard(first.type_id) or await self._by_encoding(first.type_id, node)
            if isinstance(structure, str):
                raise ValueError(f"the server does not describe its type {structure}")
            return NodeType(structure, is_array, max(rank, 0))
        if not isinstance(type_id := data_type.content, NodeId):
            status = name_of(data_type.status)
            raise ValueError(f"cannot read the node's data type: {status}")
        return NodeType(await self.resolve_encoding(type_id), is_array, max(rank, 0))

    # From an encoding to its structure

    async def _by_encoding(self, encoding: NodeId, variable: NodeId | None) -> StructureType | str:
        """Return the structure with this encoding, or only its name if the server does not describe it."""
        if encoding not in self._types:
            try:
                self._types[encoding] = await self._search(encoding, variable)
            except Exception as error:
                # either client's error
                status = getattr(error, "code", None) or getattr(error, "status", None)
                if status not in _REQUEST_REJECTED:
                    raise
                problem = f"the server rejected the request for its description: {name_of(status)}"
                self._types[encoding] = StructureType(node_text(encoding), encoding, problem=problem)
        return self._types[encoding]

    async def _search(self, encoding: NodeId, variable: NodeId | None) -> StructureType | str:
        """Find an encoding's structure, trying cheap lookups first.

        Inverse references are optional (Part 3, 4.4.4).
        """
        data_type = next(iter(await targets(self._source, encoding, HAS_ENCODING, inverse=True)), None)
        if data_type is None and variable is not None:
            declared = (await self._source.read([variable], attribute=DATA_TYPE))[0].content
            if isinstance(declared, NodeId):
                data_type = await self._owner_among([declared], encoding)
        if data_type is None:
            if (structure := await self._dictionaries.structure(encoding)) is not None:
                return structure
            data_type = await self._owner_among(await self._custom_structures(), encoding)
        try:
            # some servers send the data type's own NodeId
            kind = await self.resolve_encoding(data_type or encoding)
        except ValueError as error:
            if data_type is not None:
                return StructureType(await self.name_of(data_type), encoding, problem=str(error))
        else:
            if isinstance(kind, StructureType):
                return kind if data_type in {None, encoding} else kind.with_encoding(encoding)
        return await self._dictionaries.structure(encoding) or await self.name_of(data_type or encoding)

    async def _owner_among(self, data_types: list[NodeId], encoding: NodeId) -> NodeId | None:
        """Return the data type that has this encoding."""
        if encoding in data_types:
            return encoding
        definitions = await self._source.read(data_types, attribute=DEFINITION)
        for data_type, data in zip(data_types, definitions, strict=True):
            if getattr(_definition(data), "default_encoding_id", None) == encoding:
                return data_type
        for data_type in data_types:
            if encoding in await targets(self._source, data_type, HAS_ENCODING):
                return data_type
        return None

    async def _custom_structures(self) -> list[NodeId]:
        supertypes = await self._hierarchy()
        derived = {_STRUCTURE}
        for data_type, supertype in supertypes.items():  # supertypes come first
            if supertype in derived:
                derived.add(data_type)
        return [data_type for data_type in supertypes if data_type.namespace and data_type in derived]

    async def _hierarchy(self) -> dict[NodeId, NodeId]:
        """Return the supertype of every data type, found through forward references only."""
        if self._supertypes is None:
            supertypes, level = {_STRUCTURE: _BASE_DATA_TYPE}, [_BASE_DATA_TYPE, _STRUCTURE]
            while level and len(supertypes) < DATA_TYPES_MAX:
                subtypes = {
                    reference.node_id.node_id: parent
                    for parent, references in zip(level, await children(self._source, level), strict=True)
                    for reference in references
                    if reference.node_class == structures.NodeClass.DATA_TYPE
                    and reference.node_id.node_id not in supertypes
                }
                supertypes |= subtypes
                level = [*subtypes]
            self._supertypes = supertypes
        return self._supertypes

    # From a data type to its layout

    async def resolve_encoding(self, data_type: NodeId) -> Kind:
        """Return how values of a data type are encoded.

        Raises ValueError if the server does not describe the type.
        """
        async with self._lock:
            count = len(self._kinds)
            try:
                return await self._kind(data_type, 0)
            except BaseException:
                while len(self._kinds) > count:  # roll back: they may refer to an incomplete structure
                    self._kinds.popitem()
                raise

    async def _kind(self, data_type: NodeId, depth: int) -> Kind:
        if data_type not in self._kinds:
            if depth > DEPTH_MAX:
                raise ValueError(f"the server nests more than {DEPTH_MAX} structures")
            kind = await self._built_in_base_type(data_type)
            if kind is BuiltInType.EXTENSION_OBJECT and data_type != _STRUCTURE:
                self._kinds[data_type] = await self._structure(data_type, depth)
            else:
                self._kinds[data_type] = kind
        return self._kinds[data_type]

    async def _built_in_base_type(self, data_type: NodeId) -> BuiltInType:
        """Return the built-in type from which a data type is derived."""
        ancestor: NodeId | None = data_type
        for _ in range(DEPTH_MAX):
            if ancestor is None:
                break
            namespace, number = ancestor
            if namespace == 0 and isinstance(number, int):
                if number in _ABSTRACT:
                    return _ABSTRACT[number]
                if 0 < number <= BuiltInType.DIAGNOSTIC_INFO:
                    return BuiltInType(number)
            parents = await targets(self._source, ancestor, HAS_SUBTYPE, inverse=True)
            ancestor = parents[0] if parents else (await self._hierarchy()).get(ancestor)
        raise ValueError(f"the server does not describe its data type {node_text(data_type)}")

    async def _structure(self, data_type: NodeId, depth: int) -> Kind:
        """Return the layout of a subtype of Structure, or EXTENSION_OBJECT if it is abstract or has no
        description.
        """
        if data_type.namespace == 0:  # the standard's types have the same field names on every server
            standard = standard_type(await self.name_of(data_type))
            if standard is not None and standard.fields:
                return standard
        definition = _definition((await self._source.read([data_type], attribute=DEFINITION))[0])
        if not isinstance(definition, structures.StructureDefinition):
            return await self._from_dictionary(data_type) or BuiltInType.EXTENSION_OBJECT
        encoding = definition.default_encoding_id
        if encoding == NULL_NODE_ID:
            encoding = await self._binary_encoding(data_type) or data_type
        structure = StructureType(await self.name_of(data_type), encoding, Shape(definition.structure_type))
        self._kinds[data_type] = structure  # register it first: a field can be of the same type
        for field in definition.fields:
            kind = await self._kind(field.data_type, depth + 1)
            if field.data_type.namespace == 0 and field.data_type.identifier in {26, 27, 28}:
                kind = BuiltInType.VARIANT  # an abstract numeric type is encoded as a Variant (Part 6, 5.1.5)
            elif field.is_optional and structure.shape in {Shape.WITH_SUBTYPES, Shape.UNION_WITH_SUBTYPES}:
                is_structure = isinstance(kind, StructureType) or kind == BuiltInType.EXTENSION_OBJECT
                kind = BuiltInType.EXTENSION_OBJECT if is_structure else BuiltInType.VARIANT
            structure.fields.append(
                StructureField(field.name or "", kind, field.value_rank, field.is_optional)
            )
        return structure

    async def _from_dictionary(self, data_type: NodeId) -> StructureType | None:
        encoding = await self._binary_encoding(data_type)
        return None if encoding is None else await self._dictionaries.structure(encoding)

    async def _binary_encoding(self, data_type: NodeId) -> NodeId | None:
        for encoding in await targets(self._source, data_type, HAS_ENCODING):
            if await self.name_of(encoding) == "Default Binary":
                return encoding
        return None

    async def name_of(self, node: NodeId) -> str:
        """Return the browse name of a node, or else its NodeId as text."""
        name = (await self._source.read([node], attribute=BROWSE_NAME))[0].content
        return (name.name if isinstance(name, QualifiedName) else None) or node_text(node)


def _standard(encoding: NodeId) -> StructureType | None:
    number = encoding.identifier
    name = names_by_encoding().get(number) if isinstance(number, int) and not encoding.namespace else None
    return None if name is None else standard_type(name)


def _definition(data: DataValue) -> Any:
    """Decode a DataTypeDefinition attribute. Return None if it is missing or malformed."""
    content = data.content
    try:
        return structures.decode_extension(content) if isinstance(content, ExtensionObject) else content
    except RemoteProtocolError:
        return None
