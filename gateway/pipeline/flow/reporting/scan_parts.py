"""Combines the parts of a scan with the values that were read before them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout

UNREAD_NS: Final = -1  # in `Batch.read_ns`: a placeholder, which is never reported


def unread_scan(layout: Layout, columns: tuple[int, ...] | None = None) -> Batch:
    """Return a scan of placeholders for `columns`, or for all columns."""
    return Batch(
        layout=layout,
        values=(None,) * len(layout if columns is None else columns),
        columns=columns,
        quality=q.BAD | q.NOT_YET_READ,
        received_ns=0,
        read_ns=(UNREAD_NS,) * len(layout),
    )


def merge_part(scan: Batch, part: Batch, rows: Iterable[tuple[int, int]]) -> Batch:
    """Return `scan` with values of `part`, given as (row in `part`, row in `scan`). Each keeps its time."""
    assert part.columns is not None
    pairs = list(rows)

    def merge(old: Any, new: Any) -> Any:
        if not isinstance(new, tuple) and old == new:
            return old
        items = list(old) if isinstance(old, tuple) else [old] * len(scan.values)
        for row, index in pairs:
            items[index] = new[row] if isinstance(new, tuple) else new
        return tuple(items)

    read_ns = list(scan.read_ns or (scan.received_ns,) * len(scan.layout))
    for row, _ in pairs:
        read_ns[part.columns[row]] = part.received_ns
    return Batch(
        layout=scan.layout,
        columns=scan.columns,
        values=merge(scan.values, part.values),
        quality=merge(scan.quality, part.quality),
        source_time_ns=merge(scan.source_time_ns, part.source_time_ns),
        time_quality=merge(scan.time_quality, part.time_quality),
        native=merge(scan.native, part.native),
        received_ns=part.received_ns,
        monotonic_ns=part.monotonic_ns,
        read_ns=tuple(read_ns),
        part=part.part,
    )
