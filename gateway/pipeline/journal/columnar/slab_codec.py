"""Converts columns and records between their form in memory and their stored form."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from itertools import starmap
from operator import sub
from typing import Any

import msgspec

from gateway.pipeline.journal.columnar.file_format import Extent, SlabHeader, StoredColumn, StoredSummaries
from gateway.pipeline.journal.columnar.integers import (
    LazyIntegers,
    PackedIntegers,
    join_planes,
    pack_integers,
    split_planes,
    unpack_integers,
)
from gateway.pipeline.journal.columnar.slab import Column, Details, Records
from gateway.pipeline.journal.columnar.values import pack_values, unpack_values
from gateway.pipeline.journal.span_summary import Elided


def pack_header(
    records: Records, blocks: list[tuple[int, Extent]], last_block: dict[int, msgspec.Raw]
) -> SlabHeader:
    """Return the header of a slab."""
    offsets = list(map(sub, records.received_ns, records.monotonic_ns))
    return SlabHeader(
        count=len(records.seqs),
        epochs=pack_integers(records.epochs),
        seqs=pack_integers(records.seqs),
        received_ns=pack_integers(records.received_ns),
        clock_offsets_ns=pack_integers(offsets),
        flags=pack_integers(records.flags),
        origins=pack_integers(records.origins),
        blocks=blocks,
        last_block=last_block,
    )


def unpack_records(header: SlabHeader) -> Records:
    """Return the records of a slab."""
    count = header.count
    received = unpack_integers(header.received_ns, count)
    return Records(
        unpack_integers(header.epochs, count),
        unpack_integers(header.seqs, count),
        received,
        list(map(sub, received, unpack_integers(header.clock_offsets_ns, count))),
        unpack_integers(header.flags, count),
        unpack_integers(header.origins, count),
    )


class _LazyMonotonic:
    """The monotonic times of records, computed when they are read."""

    def __init__(self, received_ns: list[int], offsets_ns: LazyIntegers) -> None:
        self._received_ns, self._offsets_ns = received_ns, offsets_ns

    def __getitem__(self, index: int) -> int:
        return self._received_ns[index] - self._offsets_ns[index]


def unpack_records_lazily(header: SlabHeader) -> Records:
    """Return records whose fields, except `received_ns`, support only reading single items."""
    count = header.count
    received = unpack_integers(header.received_ns, count)
    fields: tuple[Any, ...] = (
        LazyIntegers(header.epochs, count),
        LazyIntegers(header.seqs, count),
        received,
        _LazyMonotonic(received, LazyIntegers(header.clock_offsets_ns, count)),
        LazyIntegers(header.flags, count),
        LazyIntegers(header.origins, count),
    )
    return Records(*fields)


def pack_column(column: Column) -> StoredColumn:
    """Encode a non-empty column."""
    details = column.details[:1] if column.is_uniform() else column.details
    quality, time_quality, sources, missing, rows = zip(*details, strict=True)
    return StoredColumn(
        count=len(column.values),
        records=pack_integers(column.records),
        values=pack_values(column.values),
        break_count=len(column.breaks),
        breaks=pack_integers(column.breaks) if column.breaks else 0,
        summaries=_pack_summaries(column.elided) if column.elided else None,
        quality=pack_integers(quality),
        time_quality=pack_integers(time_quality),
        has_source=pack_integers([int(source is not None) for source in sources]),
        source_ns=_pack_sources(sources),
        missing=pack_integers(missing),
        rows=pack_integers(rows),
    )


def unpack_column(stored: StoredColumn) -> Column:
    """Decode a column."""
    return Column(
        unpack_integers(stored.records, stored.count),
        unpack_values(stored.values, stored.count),
        _unpack_details(stored),
        unpack_integers(stored.breaks, stored.break_count),
        {} if stored.summaries is None else _unpack_summaries(stored.summaries),
    )


def _pack_sources(sources: Sequence[int | None]) -> PackedIntegers:
    last = next((source for source in sources if source is not None), 0)
    return pack_integers([last := last if source is None else source for source in sources])


def _unpack_details(stored: StoredColumn) -> list[Details]:
    fields: tuple[Any, ...] = (
        stored.quality, stored.time_quality, stored.source_ns, stored.missing, stored.rows, stored.has_source,
    )  # fmt: skip
    if set(map(type, fields)) == {int}:
        quality, time_quality, source_ns, missing, row, has_source = fields
        return [
            Details(quality, time_quality, source_ns if has_source else None, missing, row)
        ] * stored.count
    *columns, has_sources = [unpack_integers(field, stored.count) for field in fields]
    lists: list[Sequence[Any]] = list(columns)
    if stored.has_source != 1:
        lists[2] = [source if has else None for source, has in zip(columns[2], has_sources, strict=True)]
    return list(map(Details._make, zip(*lists, strict=True)))


def _pack_summaries(elided: dict[int, Elided]) -> StoredSummaries:
    counts, minima, maxima, areas, errors = zip(*map(msgspec.structs.astuple, elided.values()), strict=True)
    return StoredSummaries(
        list(elided),
        pack_integers(counts),
        pack_values(minima),
        pack_values(maxima),
        split_planes(array("d", areas)),
        split_planes(array("d", errors)),
    )


def _unpack_summaries(stored: StoredSummaries) -> dict[int, Elided]:
    count = len(stored.indexes)
    fields = zip(
        unpack_integers(stored.counts, count),
        unpack_values(stored.minima, count),
        unpack_values(stored.maxima, count),
        join_planes(array("d"), stored.areas),
        join_planes(array("d"), stored.area_errors),
        strict=True,
    )
    return dict(zip(stored.indexes, starmap(Elided, fields), strict=True))
