"""Messages of the schema in MessagePack, as small devices send them over HTTP.

A message is a map from field numbers to values. Unset fields are omitted and unknown fields are skipped.
StorageAddress and ObjectIdentity are extension types 1 and 2, whose data is their map.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeVar

import msgpack  # type: ignore[import-untyped]  # it ships no type hints
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

M = TypeVar("M", bound=Message)

EXTENSIONS: Final = MappingProxyType({"edgegateway.v1.StorageAddress": 1, "edgegateway.v1.ObjectIdentity": 2})
DEPTH_MAX: Final = 64  # maximum nesting depth of lists and maps
_TOO_DEEP: Final = f"found lists and maps nested more than {DEPTH_MAX} levels deep"


class _Extension(NamedTuple):
    """An extension value. Unlike `msgpack.ExtType`, it allows negative codes."""

    code: int
    data: bytes


class _Map(tuple[tuple[Any, Any], ...]):
    """The pairs of a map, whose keys need not be hashable."""

    __slots__ = ()


def encode(message: Message) -> bytes:
    """Return the message as MessagePack."""
    return bytes(msgpack.packb(message, default=_fields_of))


def decode(data: bytes, kind: type[M]) -> M:
    """Parse a message of type `kind`. Raises `ValueError` if the data is not such a message."""
    parsed, end = _parse(data)
    if end != len(data):
        raise ValueError(f"found {len(data) - end} bytes after the message, expected none")
    message: M = kind()
    try:
        _fill(message, parsed)
    except TypeError as error:
        raise ValueError(f"the data does not match the fields of {kind.DESCRIPTOR.name}: {error}") from None
    return message


def _is_map(field: FieldDescriptor) -> bool:
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)


def _fields_of(message: Message) -> object:
    fields: dict[int, object] = {}
    for field, value in message.ListFields():
        if _is_map(field):
            fields[field.number] = {key: value[key] for key in sorted(value)}
        else:
            fields[field.number] = list(value) if field.is_repeated else value
    code = EXTENSIONS.get(message.DESCRIPTOR.full_name)
    return fields if code is None else msgpack.ExtType(code, msgpack.packb(fields, default=_fields_of))


def _parse(data: bytes) -> tuple[Any, int]:
    """Return the first value in the data, and the offset of its end."""
    unpacker = msgpack.Unpacker(max_buffer_size=len(data))
    unpacker.feed(data)
    try:
        unpacker.skip()  # checks all announced lengths before memory is allocated for them
        end = unpacker.tell()
        parsed = msgpack.unpackb(
            data[:end], strict_map_key=False, object_pairs_hook=_Map, ext_hook=_Extension
        )
    except msgpack.StackError:
        raise ValueError(_TOO_DEEP) from None
    except msgpack.FormatError:
        raise ValueError(
            f"found the byte 0xc1 at {unpacker.tell()}, which MessagePack does not use"
        ) from None
    except msgpack.OutOfData:
        raise ValueError(f"byte {len(data)} cannot be read as MessagePack: the data ends early") from None
    except ValueError as error:
        raise ValueError(f"found a value that cannot be read as MessagePack: {error}") from None
    _check_depth(parsed, 0)
    return parsed, end


def _check_depth(value: Any, depth: int) -> None:
    if depth > DEPTH_MAX:
        raise ValueError(_TOO_DEEP)
    if isinstance(value, list | _Map):
        for item in chain.from_iterable(value) if isinstance(value, _Map) else value:
            _check_depth(item, depth + 1)


def _fill(message: Message, parsed: Any) -> None:
    if isinstance(parsed, _Extension) and parsed.code == EXTENSIONS.get(message.DESCRIPTOR.full_name):
        parsed, _ = _parse(parsed.data)
    pairs = _items_of(parsed, message.DESCRIPTOR.name)
    message.SetInParent()
    for number, value in pairs:
        field = message.DESCRIPTOR.fields_by_number.get(number) if type(number) is int else None
        if field is None or value is None:
            continue
        target = getattr(message, field.name)
        if _is_map(field):
            for key, item in _items_of(value, field.name):
                _fill(target[key], item)
        elif field.is_repeated:
            for item in value:
                _fill(target.add(), item) if field.message_type is not None else target.append(item)
        elif field.message_type is not None:
            _fill(target, value)
        else:
            setattr(message, field.name, value)


def _items_of(parsed: Any, name: str) -> Iterable[tuple[Any, Any]]:
    if not isinstance(parsed, _Map):
        raise TypeError(f"{name}: found {type(parsed).__name__}, expected a map")
    # The last of duplicate keys wins. A list or map as key is unhashable, and names no field.
    return {None if isinstance(key, list | _Map) else key: value for key, value in parsed}.items()
