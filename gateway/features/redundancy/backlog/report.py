"""The report that each gateway keeps in the store: the periods that it has both read and delivered."""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError
from gateway.disk.record import Position
from gateway.features.redundancy.backlog.marks import Mark, Period

_UNPACKED_BYTES: Final = 64 << 20


class Coverage(NamedTuple):
    """The periods in which a gateway read a layout without interruption."""

    periods: tuple[Period, ...] = ()
    decided: int = 0  # no period before this revision will be added

    def contains(self, period: Period) -> bool:
        """Return whether the layout was read during all of a period."""
        return any(start <= period[0] and period[1] <= end for start, end in self.periods)


Reads: TypeAlias = Mapping[str, Coverage]
"""The coverage of each layout, by its key."""


class Delivered(NamedTuple):
    """The progress of one stream."""

    since: int  # before this revision, the stream did not exist or lost records
    revision: int  # the newest mark when `reads` was taken; 0 if nothing is known to be delivered
    reads: Reads  # the receiver has all records of these readings


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """One gateway's report. The partner needs `streams`; the rest is mainly for the gateway's next run."""

    streams: Mapping[str, Delivered] = {}
    durable: Reads = {}  # the readings whose records are on disk
    marks: Sequence[Mark] = ()
    duties: Sequence[tuple[Position, Position]] = ()  # the ranges (after, upto] in which it published
    epoch: int = 0
    recalls: int = 0  # reconnections after which recalled live records can no longer arrive


class _Stored(msgspec.Struct, frozen=True):
    format: Literal[1]
    tables: list[list[Coverage | None]]  # in the order of the layouts' keys; the first is `Report.durable`
    streams: dict[str, tuple[int, int, int]]  # `Delivered`, with the index of a table
    marks: Sequence[Mark]
    duties: Sequence[tuple[Position, Position]]
    epoch: int
    recalls: int = 0


def encode_report(report: Report, layouts: Sequence[str]) -> bytes:
    """Encode a report without the layouts' keys, which rarely change and are stored separately."""
    tables = {id(reads): reads for reads in (report.durable, *(s.reads for s in report.streams.values()))}
    indexes = {identity: index for index, identity in enumerate(tables)}
    streams = {key: (s.since, s.revision, indexes[id(s.reads)]) for key, s in report.streams.items()}
    rows = [list(map(reads.get, layouts)) for reads in tables.values()]
    return pack(_Stored(1, rows, streams, report.marks, report.duties, report.epoch, report.recalls))


def pack(value: object) -> bytes:
    """Encode and compress a value for the store."""
    return zlib.compress(msgspec.msgpack.encode(value), 1)


def _unpack(data: bytes) -> bytes:
    return zlib.decompressobj().decompress(data, _UNPACKED_BYTES)


def decode_report(data: bytes, packed_layouts: bytes) -> Report:
    """Decode a report. Raises `RemoteProtocolError`."""
    try:
        stored = msgspec.msgpack.decode(_unpack(data), type=_Stored)
        layouts = msgspec.msgpack.decode(_unpack(packed_layouts), type=list[str])
        tables = [
            {key: coverage for key, coverage in zip(layouts, row, strict=True) if coverage is not None}
            for row in stored.tables
        ]
        return Report(
            streams={
                key: Delivered(since, revision, tables[index])
                for key, (since, revision, index) in stored.streams.items()
            },
            durable=tables[0],
            marks=stored.marks,
            duties=stored.duties,
            epoch=stored.epoch,
            recalls=stored.recalls,
        )
    except (*DECODE_ERRORS, zlib.error, ValueError, IndexError) as error:
        raise RemoteProtocolError(f"invalid delivery report: {error}") from error
