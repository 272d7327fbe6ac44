"""Batches as metrics: columns in, the bytes of `repeated Metric` out, prepared once for each layout."""

from __future__ import annotations

import functools
import math
import struct
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from itertools import repeat
from typing import Any, Final, NamedTuple

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import (
    BAD,
    CLOCK_NOT_SYNCHRONISED,
    DATED_LATER,
    GOOD,
    OVERFLOW,
    SPAN_START,
    UNCERTAIN,
    Quality,
    worst,
)
from gateway.pipeline.translate.payload import DEVICE_TIME, GATEWAY_TIME, gateway_origin, honest, quality_text
from gateway.uplink.sparkplug.wire.encoders import (
    DOUBLE,
    DOUBLE_TAG,
    ENCODERS,
    UnencodableError,
    encode_unsigned,
)
from gateway.uplink.sparkplug.wire.payload import QUALITY, DataType
from gateway.uplink.sparkplug.wire.protobuf import Wire, delimited, tag, varint

QUALITY_GOOD: Final = 192
QUALITY_BAD: Final = 0
QUALITY_STALE: Final = 500
DETAIL: Final = "Detail"  # property beside Quality: the level and the reasons, `uncertain/out-of-range`
TIME_ORIGIN: Final = "TimeOrigin"  # property: whose clock the timestamp is from; absent: ours, synchronised
# Properties of births, as Ignition calls those of its tags.
UNIT, LOW, HIGH, DOCUMENTATION = "engUnit", "engLow", "engHigh", "documentation"
DATATYPES: Final = {
    ValueType.BOOL: DataType.BOOLEAN,
    ValueType.INT: DataType.INT64,
    ValueType.FLOAT: DataType.DOUBLE,
    ValueType.STRING: DataType.STRING,
    ValueType.BYTES: DataType.BYTES,
    ValueType.STRUCTURE: DataType.STRING,  # its JSON
}
"""What a point of the gateway is as a metric."""

NO_NAMES: Final[Mapping[str, str]] = {}

_TEXTS_MAX: Final = 1024  # combinations of quality and time origin that are kept prepared
_CLOCK: Final = CLOCK_NOT_SYNCHRONISED | DATED_LATER
_HISTORICAL: Final = tag(5, Wire.VARINT) + b"\x01"
_NULL: Final = tag(7, Wire.VARINT) + b"\x01"
_TIMESTAMP: Final = tag(3, Wire.VARINT)
_DATATYPE: Final = tag(4, Wire.VARINT)
_METRIC: Final = tag(2, Wire.LEN)
_HEADS_MAX: Final = 256
_HEADS: Final = tuple(_METRIC + varint(size) for size in range(_HEADS_MAX))  # of metrics of so many bytes


def quality_code(quality: Quality) -> int:
    """The code of Sparkplug 3.0 §6.4.9.1: good 192, bad 0; uncertain is 500, the one code between them.

    An uncertain value goes out with its value; the property `Detail` says what is wrong with it.
    """
    return QUALITY_BAD if quality & BAD else QUALITY_STALE if quality & UNCERTAIN else QUALITY_GOOD


def datatype_of(point: Point, unsigned: Container[str]) -> DataType:
    """Return the datatype of a point's metric. `unsigned` has the names of the integers that are UInt64."""
    if point.type is ValueType.INT and point.name in unsigned:
        return DataType.UINT64
    return DATATYPES[point.type]


def needs_unsigned(value: Value) -> bool:
    """Return whether UInt64 can hold a value and Int64 cannot."""
    return isinstance(value, int) and 1 << 63 <= value < 1 << 64


class MetricDefinition(msgspec.Struct, frozen=True):
    """One point as the births announce it."""

    name: str
    alias: int
    datatype: DataType


class BirthRow(msgspec.Struct, frozen=True):
    """What is known of one point when it is announced. Times as in `Batch`."""

    column: int
    value: Value
    quality: Quality
    received_ns: int
    source_time_ns: int | None = None
    time_quality: Quality = GOOD


class MetricColumns:
    """The metrics of one layout; the same batch gives the same bytes."""

    __slots__ = (
        "_abouts",
        "_aliases",
        "_encoders",
        "_is_all",
        "_is_all_doubles",
        "_names",
        "definitions",
        "has_overflowed",
    )

    def __init__(
        self,
        layout: Layout,
        aliases: Sequence[int | None],
        names: Mapping[str, str] = NO_NAMES,
        *,
        unsigned: Container[str] = (),
        uses_aliases: bool = True,
    ) -> None:
        """`aliases[column]`: of that point; None where it is no metric of this node.

        `names`: of metrics that are not called as their tags, by `device/tag`. `unsigned`: the integers that
        are UInt64, by `device/tag`. Without `uses_aliases`, births have no aliases and data have names.
        """
        datatypes = [datatype_of(point, unsigned) for point in layout.points]
        self.definitions: Final = tuple(
            None if alias is None else MetricDefinition(names.get(point.name, point.tag), alias, datatype)
            for point, alias, datatype in zip(layout.points, aliases, datatypes, strict=True)
        )
        self.has_overflowed = False  # set when a value does not fit its datatype; the caller resets it
        in_data, in_births = [], []
        for definition in self.definitions:
            name = alias_field = datatype_field = b""
            if definition is not None:
                name = delimited(1, definition.name.encode())
                alias_field = tag(2, Wire.VARINT) + varint(definition.alias) if uses_aliases else b""
                datatype_field = _DATATYPE + varint(definition.datatype)
            # Hosts look up the datatype of an alias in the birth; not all of them do so for a name.
            in_data.append(alias_field or name + datatype_field)
            in_births.append(name + alias_field + datatype_field)
        self._aliases: Final = tuple(in_data)
        self._names: Final = tuple(in_births)
        self._abouts: Final = tuple(map(_about, layout.points))
        self._encoders: Final = tuple(
            encode_unsigned if datatype is DataType.UINT64 else ENCODERS[point.type]
            for point, datatype in zip(layout.points, datatypes, strict=True)
        )
        self._is_all: Final = None not in aliases
        self._is_all_doubles: Final = all(point.type is ValueType.FLOAT for point in layout.points)

    def data(self, batch: Batch, *, historical: bool) -> bytes:
        """The metrics of NDATA and DDATA: alias, timestamp, value, and what is out of the ordinary.

        Empty where none of the points is a metric. Never raises for what a batch can hold: a value that its
        type cannot hold is null and bad.
        """
        times, clocks, qualities = batch.source_time_ns, batch.time_quality, batch.quality
        flag = _HISTORICAL if historical else b""
        is_one_time = not isinstance(times, tuple) and not isinstance(clocks, tuple)
        stamps = _stamps(batch, flag)
        if is_one_time and self._is_all and batch.columns is None and qualities == GOOD:
            write = self._doubles if self._is_all_doubles else self._plain
            try:
                return write(batch.values, next(iter(stamps)).plain)
            except UnencodableError:  # one of them is no finite number: looked at one by one
                stamps = _stamps(batch, flag)
        aliases, encoders = self._aliases, self._encoders
        pieces: list[bytes] = []
        add = pieces.append
        columns = batch.columns if batch.columns is not None else range(len(batch.values))
        levels = qualities if isinstance(qualities, tuple) else repeat(qualities)
        for column, value, quality, stamp in zip(columns, batch.values, levels, stamps, strict=False):
            alias = aliases[column]
            if not alias:
                continue
            body = b""
            if quality == GOOD:
                try:
                    body = alias + stamp.plain + encoders[column](value)
                except UnencodableError:
                    body = b""
            if not body:
                body = alias + self._said(column, value, quality, stamp, is_birth=False)
            size = len(body)
            add(_HEADS[size] if size < _HEADS_MAX else _METRIC + varint(size))
            add(body)
        return b"".join(pieces)

    def births(self, rows: Iterable[BirthRow]) -> bytes:
        """The metrics of NBIRTH and DBIRTH, of every point given."""
        pieces: list[bytes] = []
        stamps: dict[tuple[int, str], _Stamp] = {}  # most rows have the same
        for row in rows:
            name = self._names[row.column]
            if name:
                when = _time_of(row.source_time_ns, row.received_ns, row.time_quality)
                stamp = stamps.get(when) or stamps.setdefault(when, _Stamp.at(*when, b""))
                pieces.append(
                    delimited(2, name + self._said(row.column, row.value, row.quality, stamp, is_birth=True))
                )
        return b"".join(pieces)

    def _doubles(self, values: Sequence[Any], stamp: bytes) -> bytes:
        try:
            if not math.isfinite(sum(values)):
                raise UnencodableError
            pack, middle = DOUBLE.pack, stamp + DOUBLE_TAG
            rest = len(middle) + DOUBLE.size
            return b"".join(
                [
                    _HEADS[len(alias) + rest] + alias + middle + pack(value)
                    for alias, value in zip(self._aliases, values, strict=True)
                ]
            )
        except (TypeError, struct.error, OverflowError, IndexError):  # IndexError: a long name
            raise UnencodableError from None

    def _plain(self, values: Sequence[Any], stamp: bytes) -> bytes:
        try:
            return b"".join(
                [
                    _HEADS[len(body := alias + stamp + encode(value))] + body
                    for alias, encode, value in zip(self._aliases, self._encoders, values, strict=True)
                ]
            )
        except IndexError:  # a long text
            raise UnencodableError from None

    def _said(self, column: int, value: Value, quality: Quality, stamp: _Stamp, *, is_birth: bool) -> bytes:
        """Everything of a metric that follows its identity."""
        value, quality = honest(value, quality)
        said = _NULL
        if value is not None:
            try:
                said = self._encoders[column](value)
            except UnencodableError:
                quality = worst(quality, BAD | OVERFLOW)
                self.has_overflowed = True
        properties = _properties(quality, stamp.origin, is_birth=is_birth)
        if is_birth:
            properties += self._abouts[column]
        return stamp.bare + (delimited(9, properties) if properties else b"") + said


class _Stamp(NamedTuple):
    """The timestamp of a metric and its flags, with (`plain`) and without what its properties say of it.

    A time before 1970, which no payload can hold, is 0.
    """

    bare: bytes
    plain: bytes
    origin: str

    @classmethod
    def at(cls, time_ns: int, origin: str, flag: bytes) -> _Stamp:
        bare = _TIMESTAMP + varint(max(0, time_ns // 1_000_000)) + flag
        properties = _properties(GOOD, origin, is_birth=False)
        return cls(bare, bare + delimited(9, properties) if properties else bare, origin)


def _time_of(source_ns: int | None, received_ns: int, clock: Quality) -> tuple[int, str]:
    """When, and whose clock says so: a time the device did not give is ours, and says what ours was worth."""
    origin = gateway_origin(clock) if clock & _CLOCK else GATEWAY_TIME
    if source_ns is None:
        return received_ns, origin
    return source_ns, origin if clock & SPAN_START else DEVICE_TIME


def _stamps(batch: Batch, flag: bytes) -> Iterator[_Stamp]:
    """One for each value."""
    times, clocks, received_ns = batch.source_time_ns, batch.time_quality, batch.received_ns
    if not isinstance(times, tuple) and not isinstance(clocks, tuple):
        return repeat(_Stamp.at(*_time_of(times, received_ns, clocks), flag))
    sources = times if isinstance(times, tuple) else repeat(times)
    trusts = clocks if isinstance(clocks, tuple) else repeat(clocks)
    return (
        _Stamp.at(*_time_of(source, received_ns, trust), flag)
        for source, trust in zip(sources, trusts, strict=False)
    )


@functools.lru_cache(maxsize=_TEXTS_MAX)
def _properties(quality: Quality, origin: str, *, is_birth: bool) -> bytes:
    """What a PropertySet says of a value: births its quality always, data where it is not plainly good."""
    said = b""
    if is_birth or quality != GOOD:
        said += _property(QUALITY, DataType.INT32, tag(3, Wire.VARINT) + varint(quality_code(quality)))
    if quality != GOOD:
        said += _text_property(DETAIL, quality_text(quality))
    if origin != GATEWAY_TIME:
        said += _text_property(TIME_ORIGIN, origin)
    return said


def _about(point: Point) -> bytes:
    """What the PropertySet of a birth says of a point besides."""
    said = _text_property(UNIT, point.unit) if point.unit else b""
    for key, limit in ((LOW, point.low), (HIGH, point.high)):
        if limit is not None:
            said += _property(key, DataType.DOUBLE, tag(6, Wire.I64) + DOUBLE.pack(limit))
    return said + (_text_property(DOCUMENTATION, point.description) if point.description else b"")


def _text_property(key: str, text: str) -> bytes:
    return _property(key, DataType.STRING, delimited(8, text.encode()))


def _property(key: str, kind: DataType, value: bytes) -> bytes:
    return delimited(1, key.encode()) + delimited(2, tag(1, Wire.VARINT) + varint(kind) + value)
