"""Encodes batches and control records as msgpack record bodies, column by column."""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final
from zlib import crc32

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence, Times, select_last_values
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.disk.record import Position, SegmentRecord
from gateway.pipeline.journal.boots import Boot
from gateway.pipeline.journal.segment_index import (
    Chunk,
    Columnar,
    SegmentIndex,
    Span,
    UndatedTimes,
    span_and_undated_times,
)


class RecordType(enum.IntEnum):
    """Types of the records in a lane's log."""

    EPOCH = 1  # epoch, boot and time of this run; the first record of every segment
    CURSORS = 2  # state of all cursors of the lane at this position in the log
    STREAM = 3  # tag → name
    LAYOUT = 4  # id → device, scan, attributes, points, configuration version
    BATCH = 5
    BOOTS = 6  # the machine's boots and their anchors to the synchronised clock
    COLUMNS = 7  # a part of a columnar segment
    METADATA = 8  # a copy of a columnar segment's footer metadata, without which it cannot be read
    POSITIONS = 9  # the resume positions of drivers


class EpochRecord(msgspec.Struct, array_like=True, frozen=True):
    """Identifies the run that wrote the following records.

    `elapsed_ns` is the journal's running time across all boots, unaffected by clock changes.
    """

    epoch: int
    boot_id: str
    wall_ns: int
    monotonic_ns: int
    elapsed_ns: int
    config_version: str


class SavedCursor(msgspec.Struct, array_like=True, frozen=True):
    """The saved state of one cursor. New fields must be added at the end, with a default."""

    name: str
    streams: tuple[str, ...]
    low: Position
    ranges: tuple[tuple[Position, Position], ...]
    keep_ns: int
    max_bytes: int
    full: str
    dropped: int
    dropped_upto: Position
    thinned: int = 0
    thinned_after: Position = (0, 0)
    in_memory: tuple[tuple[str, int], ...] = ()  # evicted records without an outcome, by drop reason
    confirmed_by: dict[str, Position] = {}


class CursorsRecord(msgspec.Struct, array_like=True, frozen=True):
    """All cursors of a lane, and the time at which they were saved."""

    monotonic_ns: int
    elapsed_ns: int
    cursors: tuple[SavedCursor, ...]


class BootsRecord(msgspec.Struct, array_like=True, frozen=True):
    """The control record that lists all known boots."""

    boots: tuple[Boot, ...]


class PositionsRecord(msgspec.Struct, array_like=True, frozen=True):
    """Resume positions by key: those that have changed, or all."""

    positions: Mapping[str, bytes]
    is_complete: bool = False


class SegmentMetadata(msgspec.Struct, array_like=True, frozen=True):
    """The metadata in a sealed segment's footer: its end time, record counts by stream, and index."""

    elapsed_ns: int
    counts: dict[str, int]
    places: SegmentIndex | None = None  # None in segments sealed by older versions
    thinned: dict[str, int] = {}  # thinning factor by stream: one in this many values was kept
    columnar: Columnar | None = None  # None in a row segment
    sizes: dict[str, int] = {}  # bytes by stream: before compression, or on disk if they are `carried`
    carried: dict[str, int] = {}  # undelivered records that a columnar segment also has as rows, by stream
    is_trimmed: bool = False  # it has only undelivered records; the history starts after it


class StoredBatch(msgspec.Struct, array_like=True, gc=False):
    """The stored body of a batch.

    Numbers and strings that msgpack cannot represent stay in their stored form.
    """

    # `Any` for the values: msgpack itself keeps bool, int, float, str, bytes and nil apart.
    values: tuple[Any, ...]
    monotonic_ns: int
    quality: Quality | tuple[Quality, ...]
    columns: tuple[int, ...] | None
    kind: BatchKind
    cause: BatchCause
    source_time_ns: Times
    time_quality: Quality | tuple[Quality, ...]
    native: int | tuple[int | None, ...] | None
    missing: int | tuple[int, ...] = 0  # omitted when it is 0
    is_history: bool = False  # omitted when false; older versions read such a batch as an interrogation
    copied: bool | tuple[int, ...] = False  # the columns that the history has from another stream; True: all
    is_repeated: bool = False  # omitted when false
    last_values: dict[int, Any] | None = None  # omitted when empty; releases up to 0.3.0 ignore it
    # Both are omitted for new values; releases up to 0.4.0 ignore them.
    recurrence: Recurrence | tuple[Recurrence, ...] = Recurrence.NEW
    confirmed: tuple[int, Quality] | None = None

    @property
    def effective_cause(self) -> BatchCause:
        """The cause of the batch."""
        return BatchCause.HISTORY if self.is_history else self.cause


class _StoredTimes(msgspec.Struct, array_like=True, gc=False):
    # The same array as `StoredBatch`, but fields other than times are skipped instead of decoded.
    values: msgspec.Raw
    monotonic_ns: int
    quality: msgspec.Raw
    columns: msgspec.Raw
    kind: msgspec.Raw
    cause: msgspec.Raw
    source_time_ns: Times
    time_quality: Quality | tuple[Quality, ...]


_WIDE_INT: Final = 1  # msgpack extension: an integer beyond 64 bits, two's complement, little endian
_SURROGATE_TEXT: Final = 2  # msgpack extension: text with lone surrogates
# msgpack extension: a structure with lone surrogates in a key, stored as pairs
_SURROGATE_STRUCTURE: Final = 3
_HISTORY: Final = BatchCause.HISTORY  # looking up an enum member is slow in Python 3.11
_OPTIONAL_DEFAULTS: Final = (0, False, False, False, None)  # of `StoredBatch`: `missing` to `last_values`
LAYOUT_ID_BYTES: Final = 4

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_times: Final = msgspec.msgpack.Decoder(_StoredTimes).decode
_decode_chunks: Final = msgspec.msgpack.Decoder(tuple[Chunk, ...]).decode
_decode_epoch: Final = msgspec.msgpack.Decoder(EpochRecord).decode
_decode_cursors: Final = msgspec.msgpack.Decoder(CursorsRecord).decode
_decode_boots: Final = msgspec.msgpack.Decoder(BootsRecord).decode
_decode_positions: Final = msgspec.msgpack.Decoder(PositionsRecord).decode
_decode_segment: Final = msgspec.msgpack.Decoder(SegmentMetadata).decode


def _extension(code: int, data: memoryview) -> Any:
    if code == _WIDE_INT:
        return int.from_bytes(data, "little", signed=True)
    if code == _SURROGATE_TEXT:
        return bytes(data).decode("utf-8", "surrogatepass")
    if code == _SURROGATE_STRUCTURE:
        return dict(_decode_pairs(data))
    raise ValueError(f"unknown msgpack extension type {code}")


_decode_stored: Final = msgspec.msgpack.Decoder(StoredBatch).decode
_decode_pairs: Final = msgspec.msgpack.Decoder(ext_hook=_extension).decode
_decode_batch: Final = msgspec.msgpack.Decoder(StoredBatch, ext_hook=_extension).decode


def _storable(value: Value) -> Any:
    if isinstance(value, int) and not -(1 << 63) <= value < 1 << 64:
        size = value.bit_length() // 8 + 1
        return msgspec.msgpack.Ext(_WIDE_INT, value.to_bytes(size, "little", signed=True))
    if isinstance(value, str) and not value.isascii():
        return msgspec.msgpack.Ext(_SURROGATE_TEXT, value.encode("utf-8", "surrogatepass"))
    if isinstance(value, list):
        return [_storable(part) for part in value]
    if isinstance(value, dict):
        if all(map(_is_encodable, value)):
            return {name: _storable(part) for name, part in value.items()}
        pairs = [(_storable(name), _storable(part)) for name, part in value.items()]
        return msgspec.msgpack.Ext(_SURROGATE_STRUCTURE, _encode(pairs))
    return value


def _is_encodable(name: str) -> bool:
    return name.isascii() or not any("\ud800" <= character <= "\udfff" for character in name)


def encode_batch(batch: Batch, layout_id: bytes, copied: frozenset[int] | None = None) -> bytes:
    """Encode a batch, except for epoch, seq and received time, which are in the record header.

    The history ignores the columns in `copied`.
    """
    values: tuple[Any, ...] = batch.values
    is_history = batch.cause is _HISTORY
    rest: tuple[object, ...] = (
        (batch.missing, True) if is_history else (batch.missing,) if batch.missing else ()
    )
    if batch.is_copy:
        rest = (batch.missing, is_history, True)
    elif copied:
        columns = batch.columns or range(len(values))
        is_whole = len(copied) == len(batch.layout) or copied.issuperset(columns)
        rest = (batch.missing, is_history, is_whole or sorted(copied.intersection(columns)))
    if batch.is_repeated:
        rest = (batch.missing, is_history, rest[2] if copied else False, True)
    if batch.last_values:
        last_values = {row: _storable(value) for row, value in batch.last_values.items()}
        rest = (batch.missing, is_history, rest[2] if rest[2:] else False, batch.is_repeated, last_values)
    if batch.recurrence:
        rest = (*rest, *_OPTIONAL_DEFAULTS[len(rest) :], batch.recurrence, batch.confirmed)
    while True:
        row = (
            values,
            batch.monotonic_ns,
            batch.quality,
            batch.columns,
            batch.kind,
            BatchCause.INTERROGATION if is_history else batch.cause,
            batch.source_time_ns,
            batch.time_quality,
            batch.native,
            *rest,
        )
        try:
            return layout_id + _encode(row)
        except (OverflowError, UnicodeEncodeError):
            if values is not batch.values:
                raise
            values = tuple(map(_storable, batch.values))


def decode_batch(entry: SegmentRecord, layout: Layout) -> Batch:
    """Decode a batch. Raises `msgspec.DecodeError` or `ValueError` if the body is not a valid batch."""
    return to_batch(_decode_batch(memoryview(entry.body)[LAYOUT_ID_BYTES:]), entry, layout)


def to_batch(stored: StoredBatch, entry: SegmentRecord, layout: Layout) -> Batch:
    """Return the batch of a record whose body is decoded."""
    return Batch(
        layout=layout,
        values=stored.values,
        received_ns=entry.time_ns,
        monotonic_ns=stored.monotonic_ns,
        quality=stored.quality,
        columns=stored.columns,
        kind=stored.kind,
        cause=stored.effective_cause,
        source_time_ns=stored.source_time_ns,
        time_quality=stored.time_quality,
        native=stored.native,
        missing=stored.missing,
        is_repeated=stored.is_repeated,
        last_values=stored.last_values,
        recurrence=stored.recurrence,
        confirmed=stored.confirmed,
        epoch=entry.position[0],
        seq=entry.position[1],
    )


def decode_history(body: bytes) -> StoredBatch | None:
    """Decode the rows of a batch that belong to the history, if any. Raises the errors of `decode_batch`."""
    stored = _decode_batch(memoryview(body)[LAYOUT_ID_BYTES:])
    if isinstance(stored.copied, bool):
        return None if stored.copied else stored
    copied, columns = set(stored.copied), stored.columns or range(len(stored.values))
    rows = [row for row, column in enumerate(columns) if column not in copied]
    return _with_rows(stored, rows, _rows(stored.missing, rows)) if rows else None


def encode_values(values: Sequence[Value]) -> bytes:
    """Encode values of any type."""
    try:
        return _encode(values)
    except (OverflowError, UnicodeEncodeError):
        return _encode([_storable(value) for value in values])


def decode_values(data: bytes) -> list[Value]:
    """Decode the result of `encode_values`."""
    values: list[Value] = _decode_pairs(data)
    return values


def batch_times(entry: SegmentRecord) -> tuple[Span, UndatedTimes | None, int]:
    """Return the time range of a batch's values, its unsynchronised times, and its monotonic time.

    This is much cheaper than `decode_batch`, and raises the same errors.
    """
    stored = _decode_times(memoryview(entry.body)[LAYOUT_ID_BYTES:])
    span, undated = span_and_undated_times(
        stored.source_time_ns, stored.time_quality, entry.time_ns, stored.monotonic_ns, entry.position[0]
    )
    return span, undated, stored.monotonic_ns


def stored_columns(body: bytes) -> Sequence[int]:
    """Return the layout columns in a batch body. Raises the same errors as `thin_batch`."""
    stored = _decode_stored(memoryview(body)[LAYOUT_ID_BYTES:])
    return range(len(stored.values)) if stored.columns is None else stored.columns


def thin_batch(
    body: bytes, choose: Callable[[StoredBatch], tuple[list[int], tuple[int, ...]]]
) -> bytes | None:
    """Re-encode a batch with only the rows that `choose` selects, and the count of values missing before
    each.

    Return None if no row is selected. Raises `msgspec.DecodeError` or `ValueError` if the body is not a valid
    batch.
    """
    stored = _decode_stored(memoryview(body)[LAYOUT_ID_BYTES:])
    rows, missing = choose(stored)
    if not rows:
        return None
    if len(rows) == len(stored.values) and not any(missing) and not stored.missing:
        return body
    return body[:LAYOUT_ID_BYTES] + _encode(_with_rows(stored, rows, missing if any(missing) else 0))


def _with_rows(stored: StoredBatch, rows: list[int], missing: int | tuple[int, ...]) -> StoredBatch:
    columns = range(len(stored.values)) if stored.columns is None else stored.columns
    is_whole = len(rows) == len(stored.values)
    return StoredBatch(
        values=_rows(stored.values, rows),
        monotonic_ns=stored.monotonic_ns,
        quality=_rows(stored.quality, rows),
        columns=stored.columns if is_whole else tuple([columns[row] for row in rows]),
        kind=stored.kind,
        cause=stored.cause,
        source_time_ns=_rows(stored.source_time_ns, rows),
        time_quality=_rows(stored.time_quality, rows),
        native=_rows(stored.native, rows),
        missing=missing,
        is_history=stored.is_history,
        copied=stored.copied,
        is_repeated=stored.is_repeated,
        last_values=stored.last_values and select_last_values(stored.last_values, rows),
        recurrence=_rows(stored.recurrence, rows),
        confirmed=stored.confirmed,
    )


def _rows(column: Any, rows: list[int]) -> Any:
    return tuple([column[row] for row in rows]) if isinstance(column, tuple) else column


def stream_tag(name: str) -> int:
    """Return the number that identifies a stream in record headers. 0 is reserved for control records."""
    return crc32(name.encode()) or 1


def encode_stream(name: str) -> bytes:
    """Return the body of the record that defines a stream."""
    return name.encode()


def decode_stream(body: bytes) -> tuple[int, str]:
    """Return the tag and name in a stream definition record."""
    name = body.decode()
    return stream_tag(name), name


def encode_control_record(
    record: EpochRecord | CursorsRecord | SegmentMetadata | BootsRecord | PositionsRecord,
) -> bytes:
    """Encode the body of a control record, or the metadata of a segment footer."""
    return _encode(record)


def decode_epoch(body: bytes) -> EpochRecord:
    """Decode an epoch record. Raises `msgspec.DecodeError` if it is invalid."""
    return _decode_epoch(body)


def decode_cursors(body: bytes) -> CursorsRecord:
    """Decode a cursors record. Raises `msgspec.DecodeError` if it is invalid."""
    return _decode_cursors(body)


def decode_boots(body: bytes) -> BootsRecord:
    """Decode a boots record. Raises `msgspec.DecodeError` if it is invalid."""
    return _decode_boots(body)


def decode_positions(body: bytes) -> PositionsRecord:
    """Decode a positions record. Raises `msgspec.DecodeError` if it is invalid."""
    return _decode_positions(body)


def decode_segment(body: bytes) -> SegmentMetadata:
    """Decode the metadata of a segment footer. Raises `msgspec.DecodeError` if it is invalid."""
    return _decode_segment(body)


def encode_chunks(chunks: Sequence[Chunk]) -> bytes:
    """Encode `Columnar.chunks`."""
    return _encode(chunks)


def decode_chunks(data: bytes) -> tuple[Chunk, ...]:
    """Decode `Columnar.chunks`. Raises `msgspec.DecodeError` if they are invalid."""
    return _decode_chunks(data)
