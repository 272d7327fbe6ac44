"""Reads, selects and splits the rows of a batch."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, Final

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of, select_last_values
from gateway.pipeline.flow.reporting.scan_parts import UNREAD_NS

UNCERTAIN_TIME: Final = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED


def slice_batch(batch: Batch, *, columns: tuple[int, ...] | None, rows: Sequence[int] | None) -> Batch:
    """Return a copy of `batch` with only `rows` (None for all), ready to be numbered."""
    values, quality, source = batch.values, batch.quality, batch.source_time_ns
    time_quality, native, missing = batch.time_quality, batch.native, batch.missing
    last_values = batch.last_values
    if rows is not None:
        pick = picker(rows)
        values = pick(values)
        if isinstance(quality, tuple):
            quality = pick(quality)
        if isinstance(source, tuple):
            source = pick(source)
        if isinstance(time_quality, tuple):
            time_quality = pick(time_quality)
        if isinstance(native, tuple):
            native = pick(native)
        if isinstance(missing, tuple):
            missing = pick(missing)
        if last_values:
            last_values = select_last_values(last_values, rows)
    if isinstance(quality, tuple) and quality.count(quality[0]) == len(quality):
        quality = quality[0]
    result = Batch(
        layout=batch.layout,
        values=values,
        received_ns=batch.received_ns,
        monotonic_ns=batch.monotonic_ns,
        quality=quality,
        columns=columns,
        kind=batch.kind,
        cause=batch.cause,
        source_time_ns=source,
        time_quality=time_quality,
        native=native,
        missing=missing,
        read_ns=batch.read_ns,
        last_values=last_values,
    )
    if recurrence := batch.recurrence:
        is_picked = rows is not None and isinstance(recurrence, tuple)
        result.recurrence, result.confirmed = pick(recurrence) if is_picked else recurrence, batch.confirmed
    return result


def split_by_read_time(batch: Batch) -> Iterator[Batch]:
    """Split a report with `read_ns` into one batch for each time at which its values were received."""
    groups = batch.by_read_time()
    for time_ns, rows in groups:
        if time_ns == UNREAD_NS:
            continue
        columns = batch.columns
        if len(groups) > 1:
            columns = tuple(rows if columns is None else [columns[row] for row in rows])
        part = slice_batch(batch, columns=columns, rows=list(rows) if len(groups) > 1 else None)
        part.monotonic_ns = max(0, batch.monotonic_ns - max(0, batch.received_ns - time_ns))
        part.received_ns, part.read_ns = time_ns, None
        yield part


def picker(columns: Sequence[int]) -> Any:
    """Return a function that selects the given indexes of a tuple, as a tuple."""
    if len(columns) == 1:
        only = columns[0]
        return lambda column: (column[only],)
    return itemgetter(*columns) if columns else lambda _column: ()


def has_repeats_out_of_order(batch: Batch, ordered: list[int]) -> bool:
    """Return whether a point is in the batch twice while its times are not `ordered`."""
    columns = batch.columns
    return columns is not None and tuple(ordered) != batch.source_time_ns and len(set(columns)) < len(columns)


def split(batch: Batch, older: list[int], displaced: list[int]) -> list[Batch]:
    """Return the older events, a copy of the displaced rows with the gateway's time, and the current rows.

    Without the copy, the history of the present would go on showing the previous value as good.
    A sequence of events is divided so that no copy overtakes an earlier change.
    """
    parts: list[Batch] = []
    if older:
        parts.append(history := select_rows(batch, older))
        history.cause, history.is_late = BatchCause.HISTORY, True
    current, copied = sorted(set(range(len(batch.values))).difference(older)), set(displaced)
    is_sequence = batch.kind is BatchKind.EVENT and batch.cause is BatchCause.EVENT and not batch.is_retained
    groups: list[list[int]] = []
    for row in current:
        if not groups or (is_sequence and row in copied and groups[-1][-1] not in copied):
            groups.append([])
        groups[-1].append(row)
    for rows in groups:
        if copied_rows := [row for row in rows if row in copied]:
            parts.append(copy := with_gateway_time(batch, copied_rows))
            copy.quality = pack_column(
                [q.worst(quality, UNCERTAIN_TIME) for quality in copy.quality_column()]
            )
        parts.append(batch if len(rows) == len(batch.values) else select_rows(batch, rows))
    return parts


def is_copy_of_misdated(batch: Batch, quality: q.Quality) -> bool:
    """Return whether a value with this quality has the gateway's time instead of a wrong one; see `split`."""
    return (
        batch.cause is BatchCause.INTEGRITY
        and batch.source_time_ns is None
        and quality & (q.CLOCK_NOT_SYNCHRONISED | q.STALE) == q.CLOCK_NOT_SYNCHRONISED
    )


def mark_device_times_uncertain(batch: Batch) -> None:
    """Mark the time of every row that has a device time as uncertain."""
    count = len(batch.values)
    pairs = zip(
        expand_column(batch.source_time_ns, count), expand_column(batch.time_quality, count), strict=True
    )
    batch.time_quality = pack_column(
        [old if at is None else q.worst(old, UNCERTAIN_TIME) for at, old in pairs]
    )


def with_gateway_time(batch: Batch, rows: list[int]) -> Batch:
    """Return a copy of some rows, dated with the time of their arrival."""
    copy = select_rows(batch, rows)
    copy.kind, copy.cause, copy.source_time_ns, copy.time_quality = (
        BatchKind.EVENT,
        BatchCause.INTEGRITY,
        None,
        q.GOOD,
    )
    copy.missing = 0  # the original reports the gap
    return copy


def select_rows(batch: Batch, rows: list[int]) -> Batch:
    """Return a copy of some rows."""
    columns = columns_of(batch)
    return slice_batch(batch, columns=tuple([columns[row] for row in rows]), rows=rows)


def item_at(column: Any, row: int) -> Any:
    """Return one item of a column that may be a single item for all rows."""
    return column[row] if isinstance(column, tuple | list) else column


def expand_column(column: Any, count: int) -> Sequence[Any]:
    """Return an item for each row."""
    return column if isinstance(column, tuple | list) else (column,) * count


def pack_column(column: list[Any]) -> Any:
    """Return one item for a column whose items are all equal."""
    return column[0] if column and column.count(column[0]) == len(column) else tuple(column)
