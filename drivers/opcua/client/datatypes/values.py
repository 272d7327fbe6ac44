"""Convert a server's DataValue to a tag's value and quality."""

from __future__ import annotations

import base64
import datetime
import math
from collections.abc import Callable, Iterable, Mapping
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from drivers.opcua.client.datatypes.custom_types import StructureType, read_structure
from drivers.opcua.matrices import nest
from drivers.opcua.quality import status_to_quality
from drivers.opcua.structures import Structure, decode_extension
from drivers.opcua.wire.binary import CODEC_ERRORS, EPOCH_TICKS, TICKS_MAX
from drivers.opcua.wire.status_codes import BAD, StatusCode, name_of
from drivers.opcua.wire.structure_source import find_definition
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    ExpandedNodeId,
    ExtensionObject,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)
from gateway.core import quality as q
from gateway.core.encoding.float32 import shortest_singles
from gateway.core.errors import RemoteProtocolError
from gateway.core.point import Value, ValueType
from gateway.core.quality import Quality
from gateway.core.values.raw_conversion import INCOMPLETE

Types: TypeAlias = Mapping[NodeId, StructureType | str]
"""The server's custom structure types by encoding.

A string is the name of a type that it does not describe.
"""

NO_TYPES: Final[Types] = MappingProxyType({})
# InfoType DataValue and the Overflow bit: earlier values were lost (Part 4, 7.39)
OVERFLOW_BITS: Final = 0x480
NEVER_NS: Final = (TICKS_MAX - EPOCH_TICKS) * 100  # the largest DateTime
NEVER_TEXT: Final = "9999-12-31T23:59:59Z"  # represents this time and all later ones (Part 6, 5.2.2.5)
REPLACEMENT: Final = "\N{REPLACEMENT CHARACTER}"  # the codec substitutes it for bytes that are not UTF-8
_YEAR_10000_NS: Final = 253_402_300_800 * 10**9
_INVALID: Final = q.BAD | q.INVALID
_UNCERTAIN_INVALID: Final = q.UNCERTAIN | q.INVALID
_WRONG_TYPE: Final = q.BAD | q.CONFIG_FAULT
INTEGER_RANGES: Final = {
    BuiltInType.SBYTE: (-(1 << 7), (1 << 7) - 1),
    BuiltInType.BYTE: (0, (1 << 8) - 1),
    BuiltInType.INT16: (-(1 << 15), (1 << 15) - 1),
    BuiltInType.UINT16: (0, (1 << 16) - 1),
    BuiltInType.INT32: (-(1 << 31), (1 << 31) - 1),
    BuiltInType.UINT32: (0, (1 << 32) - 1),
    BuiltInType.INT64: (-(1 << 63), (1 << 63) - 1),
    BuiltInType.UINT64: (0, (1 << 64) - 1),
}
_KINDS: Final = {
    "DateTime": BuiltInType.DATE_TIME,
    "Float": BuiltInType.FLOAT,
    "StatusCode": BuiltInType.STATUS_CODE,
}
_NUMBERS: Final = frozenset({*INTEGER_RANGES, BuiltInType.FLOAT, BuiltInType.DOUBLE})
# for scalars
_UNCONVERTED: Final = {BuiltInType.BOOLEAN: ValueType.BOOL} | dict.fromkeys(INTEGER_RANGES, ValueType.INT)
_EMPTY: Final[dict[BuiltInType, Value]] = {  # null and empty mean the same for these types
    BuiltInType.STRING: "",
    BuiltInType.XML_ELEMENT: "",
    BuiltInType.BYTE_STRING: b"",
}
_NOT_UTF8: Final = "the server's text is not valid UTF-8: some characters were lost"
_UNDECODABLE: Final = "the value cannot be decoded: BadDecodingError"


class TagValue(NamedTuple):
    """A tag's value and quality. `reason` explains a quality that is not good because conversion failed."""

    value: Value
    quality: Quality
    reason: str = ""


def to_tag_value(kind: ValueType, data: DataValue, types: Types = NO_TYPES) -> TagValue:
    """Convert a DataValue to a tag value of type `kind`.

    If the status is bad, any value sent with it is dropped.
    """
    quality = status_to_quality(data.status) if data.status else q.GOOD
    if quality & q.BAD:
        return TagValue(None, quality, _UNDECODABLE if data.status == StatusCode.BadDecodingError else "")
    variant = data.value
    if variant is None or variant.value is None:
        return _null(kind, variant, quality)
    if kind is ValueType.FLOAT and variant.type in _NUMBERS:
        value = variant.value
        if type(value) is float:
            if not math.isfinite(value):
                return TagValue(None, _INVALID)
            if variant.type is BuiltInType.FLOAT:
                (value,) = shortest_singles((value,))
            return TagValue(value, quality)
        if type(value) is int and (number := float(value)) == value:
            return TagValue(number, quality)
    elif _UNCONVERTED.get(variant.type) is kind and isinstance(variant.value, int):
        return TagValue(variant.value, quality)
    dropped: list[float] = []
    try:
        is_structure = kind is ValueType.STRUCTURE
        value = _structure(variant, types, dropped) if is_structure else _CONVERTERS[kind](variant, types)
    except ValueConversionError as error:
        return TagValue(None, error.quality, str(error))
    except RemoteProtocolError as error:
        return TagValue(None, _WRONG_TYPE, str(error))
    if variant.type not in _NUMBERS and _has_lost_characters(value):
        return TagValue(value, q.worst(quality, _UNCERTAIN_INVALID), _NOT_UTF8)
    if dropped and q.is_good(q.of_value(quality)):  # as in `array_quality`
        quality = q.worst(quality, INCOMPLETE)
    return TagValue(value, quality)


def _null(kind: ValueType, variant: Variant | None, quality: Quality) -> TagValue:
    """Return the tag's value for a null value whose status is not bad."""
    if variant is not None and variant.type in _EMPTY:
        if tag_type(variant.type) != kind.value:
            return TagValue(
                None,
                _WRONG_TYPE,
                f"the server's type is {variant.type.name}: set {_type_setting(variant.type)}",
            )
        return TagValue(_EMPTY[variant.type], quality)
    if variant is not None and variant.type is BuiltInType.DATE_TIME:
        return TagValue(None, _INVALID, "the server's DateTime is not set: it is 1601-01-01 or earlier")
    return TagValue(None, _INVALID, "the server's value is null")


def _has_lost_characters(value: Value) -> bool:
    if isinstance(value, str):
        return REPLACEMENT in value
    return isinstance(value, list | dict) and REPLACEMENT.encode() in msgspec.json.encode(value)


def event_value(fields: Iterable[tuple[str, Variant]], types: Types) -> TagValue:
    """Return an event's fields by name. An unreadable field is null and makes the event uncertain."""
    event, reason = dict[str, Value](), ""
    for name, variant in fields:
        dropped: list[float] = []
        try:
            event[name] = to_python_value(BuiltInType.VARIANT, variant, types, dropped)
        except (ValueConversionError, RemoteProtocolError) as error:
            event[name], reason = None, f"{name}: {error}"
        if dropped and not reason:
            reason = f"{name}: found {dropped[0]}, expected a finite number"
    if not reason and _has_lost_characters(event):
        reason = _NOT_UTF8
    return TagValue(event, _UNCERTAIN_INVALID if reason else q.GOOD, reason)


def value_or_error(value: Variant, types: Types) -> Value:
    """Convert a Variant to a tag value, or return the error message if it cannot be converted."""
    try:
        return to_python_value(BuiltInType.VARIANT, value, types)
    except (ValueConversionError, RemoteProtocolError) as error:
        return str(error)


class ValueConversionError(Exception):
    """The server's value does not match the tag's type, or cannot be decoded."""

    quality: Quality = _WRONG_TYPE  # the quality to give the tag


class InvalidValueError(ValueConversionError):
    """The value has the expected type, but cannot be represented."""

    quality = _INVALID


class UnknownStructureError(ValueConversionError):
    """The value is a structure whose type has not been looked up yet."""

    def __init__(self, encoding: NodeId) -> None:
        super().__init__(f"a structure of the unknown custom type {node_text(encoding)}")
        self.encoding: Final = encoding


def _require_scalar(variant: Variant) -> Any:
    if variant.is_array:
        raise ValueConversionError(f"the value is an array of {variant.type.name}: set type: structure")
    return variant.value


def _wrong_type(variant: Variant) -> ValueConversionError:
    return ValueConversionError(
        f"the server's type is {variant.type.name}: set {_type_setting(variant.type)}"
    )


def _reject_as_float(variant: Variant, _types: Types) -> Value:
    _require_scalar(variant)
    if variant.type in INTEGER_RANGES:
        raise ValueConversionError(
            f"the server's {variant.type.name} value would be rounded as a float: "
            f"set {_type_setting(variant.type)}"
        )
    raise _wrong_type(variant)


def _to_int(variant: Variant, _types: Types) -> Value:
    value = _require_scalar(variant)
    if variant.type not in INTEGER_RANGES:
        raise _wrong_type(variant)
    return int(value)


def _to_bool(variant: Variant, _types: Types) -> Value:
    value = _require_scalar(variant)
    if variant.type is not BuiltInType.BOOLEAN:
        raise _wrong_type(variant)
    return bool(value)


def _text(variant: Variant, types: Types) -> Value:
    value = to_python_value(variant.type, _require_scalar(variant), types)
    if not isinstance(value, str):
        raise _wrong_type(variant)
    return value


def _to_bytes(variant: Variant, _types: Types) -> Value:
    value = _require_scalar(variant)
    if not isinstance(value, bytes):
        raise _wrong_type(variant)
    return value


def _structure(variant: Variant, types: Types, dropped: list[float] | None) -> Value:
    if variant.is_array:
        return _array(variant, types, dropped)
    converted = to_python_value(variant.type, variant.value, types, dropped)
    if not isinstance(converted, dict):
        raise _wrong_type(variant)
    return converted


def _array(variant: Variant, types: Types, dropped: list[float] | None) -> Value:
    kind, values, dimensions = variant
    elements = [to_python_value(kind, element, types, dropped) for element in values]
    try:
        return elements if dimensions is None else nest(elements, dimensions)
    except ValueError as error:
        raise InvalidValueError(str(error)) from None


_CONVERTERS: Final[dict[ValueType, Callable[[Variant, Types], Value]]] = {
    ValueType.FLOAT: _reject_as_float,
    ValueType.INT: _to_int,
    ValueType.BOOL: _to_bool,
    ValueType.STRING: _text,
    ValueType.BYTES: _to_bytes,
}


def tag_type(kind: BuiltInType, *, is_array: bool = False) -> str:
    """Return the tag's `type` setting for values of an OPC UA type."""
    if is_array or kind is BuiltInType.EXTENSION_OBJECT:
        return "structure"
    if kind is BuiltInType.BOOLEAN:
        return "bool"
    if kind in INTEGER_RANGES:
        return "int"
    if kind in _NUMBERS:
        return "float"
    return "bytes" if kind is BuiltInType.BYTE_STRING else "string"


def _type_setting(kind: BuiltInType) -> str:
    return f"type: {tag_type(kind)}"


def to_python_value(
    kind: BuiltInType, value: Any, types: Types = NO_TYPES, dropped: list[float] | None = None
) -> Value:
    """Convert a value of any OPC UA type to a tag value. A structure becomes a dict. Raises
    `ValueConversionError`. NaN and infinity become None, and are appended to `dropped`.
    """
    if isinstance(value, float):
        if not math.isfinite(value):
            if dropped is not None:
                dropped.append(value)
            return None
        return shortest_singles((value,))[0] if kind is BuiltInType.FLOAT else value
    if kind is BuiltInType.DATE_TIME and value is not None:
        if value >= _YEAR_10000_NS and value != NEVER_NS:
            raise InvalidValueError("a DateTime after the year 9999")
        return time_text(value)
    if kind is BuiltInType.STATUS_CODE and isinstance(value, int):
        return name_of(value)
    if value is None or isinstance(value, bool | int | str | bytes):
        return value
    if isinstance(value, ExtensionObject | Structure):
        return _decode_structure_fields(value, types, dropped)
    if isinstance(value, Variant):
        return (
            _array(value, types, dropped)
            if value.is_array
            else to_python_value(value.type, value.value, types, dropped)
        )
    if isinstance(value, DataValue):
        return (
            None
            if value.value is None or value.status & BAD
            else to_python_value(BuiltInType.VARIANT, value.value, types, dropped)
        )
    return _name(value)


def _name(value: Any) -> str:
    if isinstance(value, LocalizedText):
        return value.text or ""
    if isinstance(value, QualifiedName):
        return value.name or ""
    if isinstance(value, ExpandedNodeId):
        node, uri, server = value
        prefix = f"svr={server};" if server else ""
        if uri:
            return f"{prefix}{uri_text(uri)};{node_text(node._replace(namespace=0))}"
        return prefix + node_text(node)
    return node_text(value) if isinstance(value, NodeId) else str(value)


def uri_text(uri: str) -> str:
    """Format a namespace URI as the first part of a NodeId (Part 6, 5.3.1.11)."""
    return "nsu=" + uri.replace("%", "%25").replace(";", "%3B")


def node_text(node: NodeId) -> str:
    """Format a NodeId as text, such as `ns=2;s=Temp` (Part 6, 5.3.1.10)."""
    namespace, identifier = node
    kind = {int: "i", str: "s", bytes: "b"}.get(type(identifier), "g")
    text = base64.b64encode(identifier).decode() if isinstance(identifier, bytes) else str(identifier)
    return f"{f'ns={namespace};' if namespace else ''}{kind}={text}"


def _decode_structure_fields(
    value: ExtensionObject | Structure, types: Types, dropped: list[float] | None
) -> Value:
    decoded = decode_extension(value) if isinstance(value, ExtensionObject) else value
    if isinstance(decoded, Structure):
        return _standard_fields(decoded, types, dropped)
    if decoded.is_xml:
        raise ValueConversionError("a structure in XML encoding, expected the binary encoding")
    kind = types.get(decoded.type_id)
    if kind is None:
        raise UnknownStructureError(decoded.type_id)
    if isinstance(kind, str):
        raise ValueConversionError(f"a structure of type {kind}, which the server does not describe")
    try:
        return read_structure(
            kind,
            decoded.body or b"",
            lambda each, field_value: to_python_value(each, field_value, types, dropped),
        )
    except CODEC_ERRORS as error:
        raise ValueConversionError(f"cannot decode a structure of type {kind.name}: {error}") from error


def _standard_fields(structure: Structure, types: Types, dropped: list[float] | None) -> Value:
    definition = find_definition(type(structure).__name__)
    assert definition is not None  # the structure was decoded with this definition
    fields: dict[str, Value] = {}
    for field in definition.fields:
        kind, value = _KINDS.get(field.type, BuiltInType.NULL), getattr(structure, field.name)
        fields[field.name] = (
            [to_python_value(kind, element, types, dropped) for element in value]
            if field.is_array
            else to_python_value(kind, value, types, dropped)
        )
    return fields


def time_text(time_ns: int) -> str:
    """Format a time in UTC. Times after the year 9999 are `NEVER_TEXT`."""
    if time_ns >= _YEAR_10000_NS:
        return NEVER_TEXT
    seconds, rest = divmod(time_ns, 1_000_000_000)
    moment = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC) + datetime.timedelta(seconds=seconds)
    fraction = f"{rest:09}".rstrip("0")
    return f"{moment:%Y-%m-%dT%H:%M:%S}{fraction and '.' + fraction}Z"
