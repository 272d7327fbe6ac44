"""Decodes what edge nodes send: compressed payloads, values of all datatypes, and their quality."""

from __future__ import annotations

import contextlib
import math
import struct
import zlib
from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.core import quality as q
from gateway.core.encoding.float32 import shortest_singles
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.values.dates import format_date
from gateway.kit.sparkplug.wire.columns import DETAIL, QUALITY_STALE
from gateway.kit.sparkplug.wire.native import NS_PER_MS
from gateway.kit.sparkplug.wire.payload import (
    QUALITY,
    SCHEMA,
    DataSet,
    DataType,
    Metric,
    Payload,
    PropertyValue,
    Template,
    value_of,
)
from gateway.kit.sparkplug.wire.protobuf import Field, Malformed, decode_message

COMPRESSED: Final = "SPBV1.0_COMPRESSED"  # the `uuid` of Eclipse Tahu's compressed payloads
# Limit (Sparkplug): Protobuf fields in one message from an edge node; a metric in a birth has 5 to 20.
# Beyond: The message is counted as unreadable.
MESSAGE_FIELDS_MAX: Final = 1_000_000
_HEADER_SCHEMA: Final[Mapping[type[msgspec.Struct], Mapping[int, Field]]] = {
    Payload: {number: field for number, field in SCHEMA[Payload].items() if number != 2}
}
_ARRAY_FORMATS: Final[dict[int, str]] = {
    **dict(zip(range(DataType.INT8_ARRAY, DataType.DOUBLE_ARRAY + 1), "bhiqBHIQfd", strict=True)),
    DataType.DATE_TIME_ARRAY: "q",
}


def read_message(data: bytes, *, size_max: int, has_metrics: bool = True) -> Payload:
    """Decode a payload, and decompress it to at most `size_max` bytes. Raises `Malformed`.

    With `has_metrics=False` the metrics are skipped, which is enough to follow the sequence numbers.
    """
    schema = SCHEMA if has_metrics else _HEADER_SCHEMA
    payload = decode_message(Payload, data, schema, fields_max=MESSAGE_FIELDS_MAX)
    if payload.uuid != COMPRESSED:
        return payload
    inflater = zlib.decompressobj(zlib.MAX_WBITS | 32)  # detects DEFLATE (zlib) and GZIP
    try:
        body = inflater.decompress(payload.body or b"", size_max + 1)
    except zlib.error as error:
        raise Malformed("compressed payload", found=str(error), expected="DEFLATE or GZIP data") from None
    if len(body) > size_max:
        raise Malformed("compressed payload", found=f"more than {size_max} bytes", expected="at most that")
    if not inflater.eof:
        raise Malformed("compressed payload", found="truncated data", expected="DEFLATE or GZIP data")
    return decode_message(Payload, body, schema, fields_max=MESSAGE_FIELDS_MAX)


def read_value(metric: Metric, datatype: int | None) -> Value:
    """Return a metric's value, or None for null. Raises `Malformed`.

    An array becomes a list, and a data set a list with a dict for each row. NaN and infinity become None.
    """
    value = value_of(metric, datatype)
    kind = metric.datatype or datatype or 0
    if isinstance(value, float):
        if not math.isfinite(value):
            return None
        return shortest_singles((value,))[0] if kind == DataType.FLOAT else value
    if isinstance(value, DataSet):
        return _read_rows(value)
    if isinstance(value, Template):
        raise Malformed("metric", found="a template", expected="one of its members")
    if isinstance(value, bytes) and kind >= DataType.INT8_ARRAY:
        return _read_array(value, kind)
    return value


def as_dates(value: Value) -> Value:
    """Convert the milliseconds of a DateTime or a DateTimeArray to text. Raises `ValueError`."""
    if isinstance(value, list):
        return list(map(as_dates, value))
    return format_date(value * NS_PER_MS) if isinstance(value, int) else value


def _read_array(data: bytes, kind: int) -> list[Value]:
    """Unpack a little-endian array (Sparkplug 3.0 §6.4.17)."""
    context, found = DataType(kind).name, f"{len(data)} bytes"
    if kind == DataType.BOOLEAN_ARRAY:
        count = int.from_bytes(data[:4], "little")
        if len(data) < 4 + (count + 7) // 8:
            raise Malformed(context, found=found, expected=f"a count and {count} bits")
        return [bool(data[4 + bit // 8] & 0x80 >> bit % 8) for bit in range(count)]
    if kind == DataType.STRING_ARRAY:
        try:
            *texts, rest = data.decode().split("\0")
        except UnicodeDecodeError:
            raise Malformed(context, found="invalid UTF-8", expected="text") from None
        if rest:
            raise Malformed(context, found="an unterminated string", expected="a null byte after each")
        return list(texts)
    code = _ARRAY_FORMATS[kind]
    count, remainder = divmod(len(data), size := struct.calcsize(f"<{code}"))
    if remainder:
        raise Malformed(context, found=found, expected=f"a multiple of {size}")
    numbers = struct.unpack(f"<{count}{code}", data)
    finite = [number for number in numbers if math.isfinite(number)]
    values = iter(shortest_singles(finite) if code == "f" else finite)
    return [next(values) if math.isfinite(number) else None for number in numbers]


def _read_rows(table: DataSet) -> list[Value]:
    width = len(table.columns)
    if {len(set(table.columns)), len(table.types), *(len(row.elements) for row in table.rows)} != {width}:
        raise Malformed("data set", found="uneven columns", expected=f"{width} distinct, typed columns")
    rows: list[Value] = []
    for row in table.rows:
        cells: dict[str, Value] = {}
        for name, kind, cell in zip(table.columns, table.types, row.elements, strict=True):
            fields = {
                key: value for key in cell.__struct_fields__ if (value := getattr(cell, key)) is not None
            }
            cells[name] = read_value(Metric(name=name, is_null=not fields, **fields), kind)
        rows.append(cells)
    return rows


def properties_of(metric: Metric) -> dict[str, PropertyValue]:
    """Return a metric's properties by key."""
    properties = metric.properties
    return {} if properties is None else dict(zip(properties.keys, properties.values, strict=False))


def read_quality(metric: Metric) -> Quality:
    """Return the quality that the `Quality` property states (§6.4.9.1); good if there is none.

    Besides 0, 192 and 500, the ranges of classic OPC are understood. Another Edge Gateway's `Detail` adds the
    reasons.
    """
    if metric.properties is None:
        return q.GOOD
    properties = properties_of(metric)
    stated = properties.get(QUALITY)
    if stated is None or stated.is_null:
        return q.GOOD
    code = stated.long_value if stated.int_value is None else stated.int_value
    if code is not None and 192 <= code <= 255:
        return q.GOOD
    if code == QUALITY_STALE:
        quality = q.UNCERTAIN | q.STALE
    else:
        quality = q.UNCERTAIN if code is not None and 64 <= code <= 127 else q.BAD | q.INVALID
    if DETAIL in properties:
        with contextlib.suppress(ValueError):  # another product's property of the same name
            detail = q.parse(properties[DETAIL].string_value or "")
            if q.level(detail) == q.level(quality):
                return detail
    return quality
