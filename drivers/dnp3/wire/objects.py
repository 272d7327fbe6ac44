"""Encoding and decoding of DNP3 object headers and their data, in columnar form.

One `Objects` holds a header with all its objects, however many points it covers: their indexes, and one
column for each field of the variation.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import chain
from operator import add
from typing import Any, Final, NamedTuple

import msgspec

from drivers.dnp3.wire import layouts
from drivers.dnp3.wire.layouts import (
    ATTRIBUTES,
    BITS,
    CLASSES,
    COMMON_TIME,
    LAYOUTS,
    OCTETS_BY_VARIATION,
    PRIVATE,
    SIZED,
)
from drivers.dnp3.wire.terms import Function, Indications, Qualifier
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

_RANGES: Final = {0: struct.Struct("<BB"), 1: struct.Struct("<HH"), 2: struct.Struct("<II")}
_COUNTS: Final = {7: 1, 8: 2, 9: 4}  # size of the count field in octets
_ALL: Final = 6
_FREE: Final = 11
_INDEXES: Final = {0: "", 1: "B", 2: "H", 3: "I"}  # struct format of the index prefix
_SIZES: Final = {4: 1, 5: 2, 6: 4}  # length in octets of the size prefix before each object
_WITHOUT_DATA: Final = frozenset(
    {
        Function.READ, Function.ENABLE_UNSOLICITED, Function.DISABLE_UNSOLICITED, Function.ASSIGN_CLASS,
        Function.FREEZE, Function.FREEZE_NO_ACK, Function.FREEZE_CLEAR, Function.FREEZE_CLEAR_NO_ACK,
        Function.FREEZE_AT_TIME, Function.FREEZE_AT_TIME_NO_ACK,
    }
)  # fmt: skip
_TIME: Final = 50  # time objects carry data even in requests whose other objects do not


class ObjectsError(RemoteProtocolError):
    """Objects could not be decoded.

    `indication`: the bit with which an outstation reports this (IIN2.1 or IIN2.2). `read`: the objects
    decoded before the error. `rest`: the remaining octets, starting at the failing header.
    """

    def __init__(self, message: str, indication: Indications) -> None:
        super().__init__(message)
        self.indication = indication
        self.read: list[Objects] = []
        self.rest = b""


class CommonTime(NamedTuple):
    """Common time of occurrence (group 51): the base for relative times in the same fragment."""

    ms: int
    synchronized: bool


class Objects(msgspec.Struct, frozen=True, gc=False):
    """One object header with its data.

    `indexes`: the point indexes; a plain count is a range from 0, and an "all points" header has none.
    `columns`: one tuple for each of `fields`, as long as `indexes`; empty for a header without data, as in a
    READ. Octets that hold several bits are integers. `common`: set only for variations with a relative time.
    """

    group: int
    variation: int
    qualifier: int
    indexes: range | tuple[int, ...] = ()
    columns: tuple[tuple[Any, ...], ...] = ()
    common: CommonTime | None = None

    @property
    def fields(self) -> tuple[str, ...]:
        """Names of the columns."""
        return field_names(self.group, self.variation)

    def column(self, field: str) -> tuple[Any, ...]:
        """Return the values of one field. Raises KeyError if there is no such field."""
        if not self.columns or field not in self.fields:
            raise KeyError(f"g{self.group}v{self.variation} has no {field} column")
        return self.columns[self.fields.index(field)]

    def times_ms(self) -> tuple[int, ...] | None:
        """Return the timestamp of each value in ms since 1970 (UTC), or None if the objects have none."""
        fields = self.fields
        if not self.columns:
            return None
        if "time" in fields:
            return self.columns[fields.index("time")]
        if self.common is not None:
            return tuple(self.common.ms + delay for delay in self.columns[fields.index("delay")])
        return None


@cache
def field_names(group: int, variation: int) -> tuple[str, ...]:
    """Return the column names of a variation, or an empty tuple if it is unknown.

    The names come from `LAYOUTS`, or are `state`, `octets`, or `kind` and `octets`.
    """
    layout = LAYOUTS.get((group, variation))
    if layout is not None:
        return layout.fields
    if (group, variation) in BITS:
        return ("state",)
    if group in SIZED or group in OCTETS_BY_VARIATION:
        return ("octets",)
    return ("kind", "octets") if group == ATTRIBUTES else ()


# --- headers without data -----------------------------------------------------------------------------------


def all_points(group: int, variation: int = 0) -> Objects:
    """Return a header for all points of a group. Variation 0 lets the outstation choose."""
    return Objects(group, variation, Qualifier.ALL)


def event_class(number: int) -> Objects:
    """Return a header for class 0 (static data) or for the events of class 1, 2 or 3."""
    return Objects(CLASSES, number + 1, Qualifier.ALL)


def span(group: int, start: int, stop: int, variation: int = 0) -> Objects:
    """Return a header for the points from `start` to `stop`, inclusive."""
    qualifier = Qualifier.RANGE_8 if stop <= 0xFF else Qualifier.RANGE_16
    return Objects(group, variation, qualifier, range(start, stop + 1))


# --- headers with data --------------------------------------------------------------------------------------


def range_objects(group: int, variation: int, start: int, *columns: Sequence[Any]) -> Objects:
    """Return objects with the values of consecutive points, given one column for each field."""
    indexes = range(start, start + len(columns[0]))
    qualifier = Qualifier.RANGE_8 if indexes.stop <= 0x100 else Qualifier.RANGE_16
    return Objects(group, variation, qualifier, indexes, tuple(map(tuple, columns)))


def indexed_objects(group: int, variation: int, indexes: Sequence[int], *columns: Sequence[Any]) -> Objects:
    """Return index-prefixed objects for arbitrary points. A point may occur more than once."""
    small = max(indexes, default=0) <= 0xFF and len(indexes) <= 0xFF
    qualifier = Qualifier.INDEX_8 if small else Qualifier.INDEX_16
    return Objects(group, variation, qualifier, tuple(indexes), tuple(map(tuple, columns)))


def single(group: int, variation: int, *values: Any) -> Objects:
    """Return a single object without an index, such as a time or a delay."""
    return Objects(group, variation, Qualifier.COUNT_8, range(1), tuple((value,) for value in values))


def sized_objects(group: int, variation: int, *octets: bytes) -> Objects:
    """Return size-prefixed objects, as used for files, data sets and authentication."""
    return Objects(group, variation, Qualifier.SIZED, range(len(octets)), (octets,))


def parse_unreadable_header(rest: bytes) -> tuple[int, range | tuple[int, ...] | None]:
    """Return the group and point indexes of an unreadable header, as far as they can be parsed.

    The group is -1 if there are no octets. The indexes are None if they cannot be determined.
    """
    if len(rest) < 3:
        return (rest[0] if rest else -1), None
    group, variation, qualifier = rest[:3]
    prefix, kind = qualifier >> 4, qualifier & 0x0F
    if kind in _RANGES and not prefix:
        plan = _RANGES[kind]
        if len(rest) < 3 + plan.size:
            return group, None
        start, stop = plan.unpack_from(rest, 3)
        return group, range(start, stop + 1) if start <= stop else None
    width = struct.calcsize(f"<{_INDEXES.get(prefix, '')}")
    if kind not in _COUNTS or not width:
        return group, None
    at = 3 + _COUNTS[kind]
    count = int.from_bytes(rest[3:at], "little")
    layout = LAYOUTS.get((group, variation))
    if layout is None and count != 1:
        return group, None  # the object size is unknown, so the second index cannot be located
    step = width + (layout.size if layout is not None else len(rest))
    offsets = range(at, min(len(rest) - width + 1, at + count * step), step)
    return group, tuple([int.from_bytes(rest[offset : offset + width], "little") for offset in offsets])


# --- encoding and decoding ----------------------------------------------------------------------------------


class _Reader:
    """Cursor over the object data of a fragment. Reading past the end raises ObjectsError."""

    def __init__(self, data: bytes) -> None:
        self.data: Final = data
        self.offset = 0

    def read(self, size: int, label: str) -> bytes:
        stop = self.offset + size
        if stop > len(self.data):
            raise ObjectsError(
                f"{label}: found {len(self.data) - self.offset} octets, expected {size}",
                Indications.PARAMETER_ERROR,
            )
        octets = self.data[self.offset : stop]
        self.offset = stop
        return octets

    def number(self, size: int, label: str) -> int:
        return int.from_bytes(self.read(size, label), "little")


def decode(data: bytes, function: int) -> list[Objects]:
    """Decode all objects of a fragment with this function code. Raises ObjectsError, which names the header.

    Time and memory are proportional to the input size, whatever counts and ranges the headers claim.
    """
    reader = _Reader(data)
    decoded: list[Objects] = []
    common: CommonTime | None = None
    start = 0
    try:
        while reader.offset < len(data):
            start = reader.offset
            objects = _decode_one(reader, function, common)
            if objects.group == COMMON_TIME and objects.columns and objects.columns[0]:
                common = CommonTime(objects.columns[0][-1], objects.variation == 1)
            decoded.append(objects)
    except ObjectsError as error:
        error.read, error.rest = decoded, data[start:]
        raise
    return decoded


def encode(objects: Iterable[Objects]) -> bytes:
    """Encode headers with their data. Raises LocalProtocolError if a value does not fit its field."""
    return b"".join([encode_one(header) for header in objects])


def encode_one(objects: Objects) -> bytes:
    """Encode one header with its data. Raises LocalProtocolError."""
    name = f"g{objects.group}v{objects.variation}"
    try:
        header = bytes((objects.group, objects.variation, objects.qualifier)) + _encode_range(objects)
        body = _encode_body(objects) if objects.columns else _encode_indexes(objects)
    except (struct.error, OverflowError, ValueError, TypeError, KeyError) as error:
        raise LocalProtocolError(f"{name}: {error}") from error
    return header + body


def _decode_one(reader: _Reader, function: int, common: CommonTime | None) -> Objects:
    group, variation, qualifier = reader.read(3, "object header")
    name = f"g{group}v{variation}"
    prefix, kind = qualifier >> 4, qualifier & 0x0F
    indexes: range | tuple[int, ...]
    if kind == _ALL and not prefix:
        return Objects(group, variation, qualifier)
    if kind in _RANGES and not prefix:
        plan = _RANGES[kind]
        start, stop = plan.unpack(reader.read(plan.size, name))
        if stop < start:
            raise ObjectsError(f"{name}: invalid range {start} to {stop}", Indications.PARAMETER_ERROR)
        indexes = range(start, stop + 1)
    elif kind in _COUNTS and prefix in _INDEXES:
        indexes = range(reader.number(_COUNTS[kind], name))
    elif kind == _FREE and prefix in _SIZES:
        return _decode_sized(reader, group, variation, qualifier, function)
    else:
        raise ObjectsError(f"{name}: unsupported qualifier 0x{qualifier:02x}", Indications.PARAMETER_ERROR)
    index = _INDEXES[prefix]
    if _is_header_only(group, variation, function):
        if index:
            plan = struct.Struct(f"<{index}")
            listed = reader.read(len(indexes) * plan.size, name)
            indexes = tuple(point for (point,) in plan.iter_unpack(listed))
        return Objects(group, variation, qualifier, indexes)
    layout = LAYOUTS.get((group, variation))
    if layout is not None:
        prefixed_indexes, columns = _decode_fields(reader, group, variation, index, len(indexes), name)
        relative = common if (group, variation) in layouts.RELATIVE else None
        return Objects(group, variation, qualifier, prefixed_indexes if index else indexes, columns, relative)
    return _decode_others(reader, group, variation, qualifier, indexes, index)


def _is_header_only(group: int, variation: int, function: int) -> bool:
    if group in (CLASSES, ATTRIBUTES):
        return group == CLASSES or function == Function.READ
    if not variation and group not in OCTETS_BY_VARIATION:
        return True
    return function in _WITHOUT_DATA and group != _TIME


@cache
def _object_struct(group: int, variation: int, index: str) -> struct.Struct:
    return struct.Struct(f"<{index}{LAYOUTS[group, variation].format}")


def _decode_fields(
    reader: _Reader, group: int, variation: int, index: str, count: int, name: str
) -> tuple[tuple[int, ...], tuple[tuple[Any, ...], ...]]:
    plan = _object_struct(group, variation, index)
    body = reader.read(count * plan.size, name)
    layout = LAYOUTS[group, variation]
    if not count:
        return (), ((),) * len(layout.fields)
    columns = tuple(zip(*plan.iter_unpack(body), strict=True))
    at = layout.time_at
    if at >= 0:
        at += bool(index)
        low, high = columns[at : at + 2]
        times = tuple(map(add, low, [part << 16 for part in high]))
        columns = (*columns[:at], times, *columns[at + 2 :])
    return (columns[0], columns[1:]) if index else ((), columns)


def _decode_others(
    reader: _Reader, group: int, variation: int, qualifier: int, indexes: range, index: str
) -> Objects:
    """Decode packed bits, octet strings (whose variation is their length) and device attributes."""
    name = f"g{group}v{variation}"
    count = len(indexes)
    width = BITS.get((group, variation))
    if width is not None and not index:
        packed = reader.read(-(-count * width // 8), name)
        states = tuple(chain.from_iterable(map(_states(width).__getitem__, packed)))[:count]
        return Objects(group, variation, qualifier, indexes, (states,))
    if group in OCTETS_BY_VARIATION and variation:
        plan = struct.Struct(f"<{index}{variation}s")
        columns = tuple(zip(*plan.iter_unpack(reader.read(count * plan.size, name)), strict=True))
        if index:
            listed, strings = columns or ((), ())
            return Objects(group, variation, qualifier, listed, (strings,))
        return Objects(group, variation, qualifier, indexes, columns or ((),))
    if group == ATTRIBUTES and not index:
        kinds, values = [], []
        if count * 2 > len(reader.data) - reader.offset:
            raise ObjectsError(f"{name}: not enough data for {count} attributes", Indications.PARAMETER_ERROR)
        for _ in indexes:
            kind, length = reader.read(2, name)
            kinds.append(kind)
            values.append(reader.read(length, name))
        return Objects(group, variation, qualifier, indexes, (tuple(kinds), tuple(values)))
    if (group, variation) == PRIVATE:
        for _ in indexes:
            reader.read(struct.calcsize(f"<{index}") + 6, name)
            reader.read(reader.number(2, name), name)
        # private objects are skipped: their meaning is unknown
        return Objects(group, variation, qualifier, indexes)
    raise ObjectsError(f"{name} with qualifier 0x{qualifier:02x}: unknown object", Indications.OBJECT_UNKNOWN)


def _decode_sized(reader: _Reader, group: int, variation: int, qualifier: int, function: int) -> Objects:
    name = f"g{group}v{variation}"
    width = _SIZES[qualifier >> 4]
    count = reader.number(1, name)
    octets = tuple([reader.read(reader.number(width, name), name) for _ in range(count)])
    if group not in SIZED and function >= Function.RESPONSE:
        # skip them; the following objects are still readable
        return Objects(group, variation, qualifier, range(count))
    if group not in SIZED:
        raise ObjectsError(f"{name}: this object cannot have a size prefix", Indications.OBJECT_UNKNOWN)
    return Objects(group, variation, qualifier, range(count), (octets,))


@cache
def _states(width: int) -> tuple[tuple[int, ...], ...]:
    """Return a table that maps each octet to the point states packed in it, lowest bits first."""
    mask = (1 << width) - 1
    return tuple(tuple(octet >> shift & mask for shift in range(0, 8, width)) for octet in range(256))


def _encode_range(objects: Objects) -> bytes:
    kind = objects.qualifier & 0x0F
    indexes = objects.indexes
    if kind == _ALL:
        return b""
    if kind in _RANGES:
        if not isinstance(indexes, range) or not indexes:
            raise ValueError(f"found the points {indexes}, expected a range")
        return _RANGES[kind].pack(indexes.start, indexes.stop - 1)
    return len(indexes).to_bytes(1 if kind == _FREE else _COUNTS[kind], "little")


def _encode_indexes(objects: Objects) -> bytes:
    index = _INDEXES.get(objects.qualifier >> 4, "")
    return struct.pack(f"<{len(objects.indexes)}{index}", *objects.indexes) if index else b""


def _encode_body(objects: Objects) -> bytes:
    group, variation, columns = objects.group, objects.variation, objects.columns
    count = len(objects.indexes)
    if any(len(column) != count for column in columns) or len(columns) != len(objects.fields):
        raise ValueError(
            f"found columns of {[len(column) for column in columns]}, expected {objects.fields} of {count}"
        )
    prefix = objects.qualifier >> 4
    if prefix in _SIZES:
        width = _SIZES[prefix]
        return b"".join([len(octets).to_bytes(width, "little") + octets for octets in columns[0]])
    index = _INDEXES[prefix]
    layout = LAYOUTS.get((group, variation))
    if layout is not None:
        at = layout.time_at
        if at >= 0:
            times = columns[at]
            low, high = [time_ms & 0xFFFF for time_ms in times], [time_ms >> 16 for time_ms in times]
            columns = (*columns[:at], tuple(low), tuple(high), *columns[at + 1 :])
        if index:
            columns = (tuple(objects.indexes), *columns)
        pack = _object_struct(group, variation, index).pack
        return b"".join([pack(*row) for row in zip(*columns, strict=True)])
    width = BITS.get((group, variation), 0)
    if width:
        if not columns[0]:
            return b""
        digits = "".join(map(str, map(int, reversed(columns[0]))))
        return int(digits, 1 << width).to_bytes(-(-count * width // 8), "little")
    if group in OCTETS_BY_VARIATION:
        if any(len(octets) != variation for octets in columns[0]):
            raise ValueError(
                f"found {[len(octets) for octets in columns[0]]} octets, expected {variation} each"
            )
        pack = struct.Struct(f"<{index}{variation}s").pack
        rows = zip(objects.indexes, columns[0], strict=True) if index else zip(columns[0], strict=True)
        return b"".join([pack(*row) for row in rows])
    return b"".join([bytes((kind, len(value))) + value for kind, value in zip(*columns, strict=True)])
