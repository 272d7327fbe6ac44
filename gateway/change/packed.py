"""The compact form in which a `Description` is stored and sent. Fields may only be added, with defaults."""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.core.changes.change_plan import Description
from gateway.core.changes.outline import Outline, TagOutline

UNPACKED_BYTES_MAX: Final = 64 << 20
_VERSION: Final = 1


class _Header(msgspec.Struct, frozen=True):
    version: int


class _Packed(_Header, frozen=True):
    description: Description  # without the tags of its devices
    tables: list[bytes]  # each distinct set of tags
    table_of: list[int]  # by device


def pack(description: Description, tags: Iterable[bytes]) -> bytes:
    """Encode a description without tags, and the encoded tags of each of its devices.

    Equal input gives equal bytes, and the tags of a template are stored once.
    """
    tables: dict[bytes, int] = {}
    table_of = [tables.setdefault(table, len(tables)) for table in tags]
    return zlib.compress(msgspec.msgpack.encode(_Packed(_VERSION, description, list(tables), table_of)), 1)


def unpack(data: bytes) -> Description:
    """Decode the result of `pack`. Raises `ValueError`."""
    try:
        body = zlib.decompressobj().decompress(data, UNPACKED_BYTES_MAX)
        if (version := msgspec.msgpack.decode(body, type=_Header).version) > _VERSION:
            raise ValueError(f"found format version {version} of a newer release, expected {_VERSION}")
        packed = msgspec.msgpack.decode(body, type=_Packed)
        tables = [msgspec.msgpack.decode(table, type=dict[str, TagOutline]) for table in packed.tables]
        outline = _with_tags(packed.description.outline, [tables[number] for number in packed.table_of])
    except (zlib.error, msgspec.MsgspecError, IndexError) as error:
        raise ValueError(f"expected the outline of a configuration: {error}") from error
    return msgspec.structs.replace(packed.description, outline=outline)


def appended_to(data: bytes) -> bytes:
    """Return what follows the result of `pack`, which `unpack` ignores. Raises `ValueError`."""
    stream = zlib.decompressobj()
    try:
        stream.decompress(data, UNPACKED_BYTES_MAX)
    except zlib.error as error:
        raise ValueError(f"expected the outline of a configuration: {error}") from error
    return stream.unused_data


def _with_tags(outline: Outline, tables: list[dict[str, TagOutline]]) -> Outline:
    devices = {
        name: msgspec.structs.replace(device, tags=tags)
        for (name, device), tags in zip(outline.devices.items(), tables, strict=True)
    }
    return msgspec.structs.replace(outline, devices=devices)
