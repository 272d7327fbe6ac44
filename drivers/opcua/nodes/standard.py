"""The standard nodes of namespace 0, read on demand from a table on disk."""

from __future__ import annotations

import functools
import mmap
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from drivers.opcua import structures
from drivers.opcua.nodes.node import Node, Reference
from drivers.opcua.wire.standard_ids import HAS_ENCODING, HAS_SUBTYPE, HAS_TYPE_DEFINITION, ORGANIZES
from drivers.opcua.wire.values import BuiltInType, LocalizedText, NodeId, QualifiedName, Variant

TABLE: Final = Path(__file__).with_name("standard_nodes.jsonl")
SERVER_METHODS: Final = (11492, 12873)  # GetMonitoredItems and ResendData
ALARM_METHODS: Final = (2947, 2948, 2949, 3875, 9029, 9111, 9113, 12912, 17869, 17870)
EXECUTABLE: Final = frozenset({*SERVER_METHODS, *ALARM_METHODS})
DEFAULT_BINARY: Final = "Default Binary"
STRUCTURE: Final = 22
# AggregateFunctions folders of the server capabilities and the history capabilities
AGGREGATE_FOLDERS: Final = (2997, 11201)
LiveValues: TypeAlias = Mapping[int, Callable[[], Variant | None]]
"""Getters for variables with a server-specific value, by numeric identifier.

A getter returns None if the variable is unreadable.
"""


class OptionalAttributes(msgspec.Struct, frozen=True, gc=False):
    """The attributes that only some standard nodes have."""

    display: str = ""  # display name, if it differs from the browse name
    description: str = ""
    inverse: str = ""
    abstract: bool = False
    symmetric: bool = False
    type: int = 0
    rank: int = 0  # the standard's ValueRank plus 1, so that 0 is a scalar
    notifier: int = 0
    value: tuple[int, Any] | None = None
    fields: tuple[Any, ...] = ()


class StandardNode(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One line of the node table, which `script.opcua.node_table` generates."""

    number: int
    node_class: int
    name: str
    references: tuple[int, ...]
    more: OptionalAttributes


@functools.cache
def _mapped_table() -> mmap.mmap:
    """Return the memory-mapped node table.

    It is shared across the process because each mapping holds a file descriptor and a reload creates new
    servers.
    """
    with TABLE.open("rb") as file:
        return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)


class StandardNodes:
    """Looks up the standard nodes (namespace 0)."""

    def __init__(self, live: LiveValues, aggregates: Collection[int] = ()) -> None:
        """Initialise the lookup.

        `aggregates` identifies the aggregate functions that the server supports for history.
        """
        self._live: Final = live
        self._aggregates: Final = aggregates
        self._table: Final = _mapped_table()
        self._decode: Final = msgspec.json.Decoder(StandardNode).decode
        self._record: Final = functools.lru_cache(maxsize=256)(self._find_record)

    def find(self, identifier: object) -> Node | None:
        """Return the node with this numeric identifier, including its current value, or None."""
        record = self._record(identifier) if isinstance(identifier, int) else None
        if record is None:
            return None
        more = record.more
        live = self._live.get(record.number)
        value = live() if live is not None else None if more.value is None else _variant(*more.value)
        return Node(
            node_id=NodeId(0, record.number),
            node_class=record.node_class,
            name=QualifiedName(0, record.name),
            display_name=more.display or record.name,
            description=more.description,
            type_definition=NodeId(0, next(_targets(record, HAS_TYPE_DEFINITION), 0)),
            is_abstract=more.abstract,
            is_symmetric=more.symmetric,
            inverse_name=more.inverse,
            event_notifier=more.notifier,
            data_type=NodeId(0, more.type or int(BuiltInType.VARIANT)),
            value_rank=more.rank - 1,
            value=value,
            is_readable=live is None or value is not None,
            is_executable=record.number in EXECUTABLE,
            definition=self._definition(record) if more.fields else None,
        )

    def references(self, identifier: object) -> Iterator[Reference]:
        """Yield the references from a standard node to other standard nodes."""
        record = self._record(identifier) if isinstance(identifier, int) else None
        if record is not None:
            parts = iter(record.references)
            for kind, target in zip(parts, parts, strict=True):
                yield Reference(abs(kind), kind > 0, NodeId(0, target))
            if record.number in AGGREGATE_FOLDERS:
                yield from (
                    Reference(ORGANIZES, True, NodeId(0, aggregate)) for aggregate in self._aggregates
                )
            elif record.number in self._aggregates:
                yield from (Reference(ORGANIZES, False, NodeId(0, folder)) for folder in AGGREGATE_FOLDERS)

    @functools.lru_cache(maxsize=256)  # noqa: B019 - one instance per server, with the same lifetime
    def is_subtype(self, number: int, of: int) -> bool:
        """Return whether the type `number` is the type `of` or one of its subtypes."""
        while number != of:
            record = self._record(number)
            supertype = None if record is None else next(_targets(record, -HAS_SUBTYPE), None)
            if supertype is None:
                return False
            number = supertype
        return True

    def _definition(self, record: StandardNode) -> structures.Structure:
        fields = record.more.fields
        if len(fields[0]) == 2:
            return structures.EnumDefinition(
                fields=[
                    structures.EnumField(value=value, name=name, display_name=LocalizedText(name))
                    for name, value in fields
                ]
            )
        encodings = [self._record(number) for number in _targets(record, HAS_ENCODING)]
        binary = next(
            (
                encoding.number
                for encoding in encodings
                if encoding is not None and encoding.name == DEFAULT_BINARY
            ),
            0,
        )
        return structures.StructureDefinition(
            default_encoding_id=NodeId(0, binary),
            base_data_type=NodeId(0, next(_targets(record, -HAS_SUBTYPE), STRUCTURE)),
            structure_type=int(any(is_optional for *_, is_optional in fields)),
            fields=[
                structures.StructureField(
                    name=name, data_type=NodeId(0, kind), value_rank=rank, is_optional=is_optional
                )
                for name, kind, rank, is_optional in fields
            ],
        )

    def _find_record(self, number: int) -> StandardNode | None:
        """Find a node's record by binary search; the table's lines are sorted by numeric identifier."""
        table, low, high = self._table, 0, len(self._table)
        while low < high:
            start = table.rfind(b"\n", low, (low + high) // 2) + 1 or low
            end = table.find(b"\n", start)
            record_number = int(table[start + 1 : table.find(b",", start)])
            if record_number == number:
                return self._decode(table[start:end])
            if record_number < number:
                low = end + 1
            else:
                high = start
        return None


def _targets(record: StandardNode, kind: int) -> Iterator[int]:
    parts = iter(record.references)
    return (target for reference_type, target in zip(parts, parts, strict=True) if reference_type == kind)


def _variant(kind: int, value: Any) -> Variant:
    if kind == BuiltInType.EXTENSION_OBJECT:
        return Variant(BuiltInType.EXTENSION_OBJECT, [_structure(*fields) for fields in value])
    if kind == BuiltInType.LOCALIZED_TEXT:
        value = [LocalizedText(text) for text in value] if isinstance(value, list) else LocalizedText(value)
    return Variant(BuiltInType(kind), value)


def _structure(kind: str, *fields: Any) -> structures.Structure:
    if kind == "EnumValueType":
        value, name, description = fields
        return structures.EnumValueType(
            value=value, display_name=LocalizedText(name), description=LocalizedText(description or None)
        )
    name, data_type, rank, description = fields
    return structures.Argument(
        name=name,
        data_type=NodeId(0, data_type),
        value_rank=rank,
        array_dimensions=[0] * max(rank, 0),
        description=LocalizedText(description or None),
    )
