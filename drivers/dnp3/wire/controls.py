"""Builds control objects and evaluates the statuses in their responses."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from drivers.dnp3.wire.objects import Objects, indexed_objects
from drivers.dnp3.wire.terms import (
    OPERATION_MASK,
    TRIP_CLOSE_SHIFT,
    Operation,
    Qualifier,
    Status,
    TripClose,
    control_code,
)

GROUPS: Final = frozenset({12, 41})
_BY_INDEX: Final = frozenset({Qualifier.INDEX_8, Qualifier.INDEX_16})
ANALOG_FLOAT: Final = 3


def crob(
    index: int,
    operation: Operation,
    *,
    trip_close: TripClose = TripClose.NUL,
    count: int = 1,
    on_ms: int = 100,
    off_ms: int = 100,
    clear: bool = False,
) -> Objects:
    """Build a control relay output block for one point (g12v1).

    `count` is 0 to 255, and times are up to 2³² - 1 ms.
    """
    code = control_code(operation, trip_close=trip_close, clear=clear)
    return indexed_objects(12, 1, (index,), (code,), (count,), (on_ms,), (off_ms,), (Status.SUCCESS,))


def analog_output(index: int, value: float, variation: int = ANALOG_FLOAT) -> Objects:
    """Build an analog output block for one point (g41).

    Variations 1 to 4 are int32, int16, float and double.
    """
    return indexed_objects(41, variation, (index,), (value,), (Status.SUCCESS,))


def is_on(code: int) -> bool:
    """Return whether a control code means on: latch on, pulse on or close."""
    trip_close, operation = code >> TRIP_CLOSE_SHIFT, code & OPERATION_MASK
    if trip_close != TripClose.NUL:
        return trip_close == TripClose.CLOSE
    return operation in {Operation.LATCH_ON, Operation.PULSE_ON}


def are_controls(objects: Iterable[Objects]) -> bool:
    """Return whether these objects are a valid, non-empty list of controls."""
    headers = list(objects)
    return bool(headers) and all(
        header.group in GROUPS and header.qualifier in _BY_INDEX and header.columns and header.indexes
        for header in headers
    )


def statuses(sent: Sequence[Objects], echoed: Sequence[Objects]) -> list[Status] | None:
    """Return the status of each point of a request in order, or None if the response does not echo it.

    A response with fewer or different objects or values does not confirm the request. However, a device may
    omit the points after one that it rejected.
    """
    sent_rows, echoed_rows = _rows(sent), _rows(echoed)
    if echoed_rows is None or sent_rows is None or not echoed_rows or len(echoed_rows) > len(sent_rows):
        return None
    if any(sent_row[:-1] != other[:-1] for sent_row, other in zip(sent_rows, echoed_rows, strict=False)):
        return None
    results = [_status(row[-1]) for row in echoed_rows]
    if len(echoed_rows) < len(sent_rows) and all(status is Status.SUCCESS for status in results):
        return None
    return results + [Status.UNDEFINED] * (len(sent_rows) - len(echoed_rows))


def are_all_accepted(sent: Sequence[Objects], echoed: Sequence[Objects]) -> bool:
    """Return whether every point was confirmed with SUCCESS."""
    results = statuses(sent, echoed)
    return results is not None and all(status is Status.SUCCESS for status in results)


def with_statuses(objects: Sequence[Objects], results: Iterable[Status]) -> list[Objects]:
    """Return the echo of a request with these statuses, in order.

    The last status is repeated for any remaining points.
    """
    remaining = iter(results)
    status = Status.UNDEFINED
    echo = []
    for header in objects:
        column = []
        for _ in header.indexes:
            status = next(remaining, status)
            column.append(status)
        echo.append(msgspec.structs.replace(header, columns=(*header.columns[:-1], tuple(column))))
    return echo


def _status(octet: int) -> Status:
    try:
        return Status(octet & 0x7F)
    except ValueError:
        return Status.UNDEFINED


def _rows(objects: Sequence[Objects]) -> list[tuple[Any, ...]] | None:
    """Return (group, variation, index, fields…, status) for each point, or None if an object is not a
    control.
    """
    rows: list[tuple[Any, ...]] = []
    for header in objects:
        if header.group not in GROUPS or not header.columns:
            return None
        for index, *fields in zip(header.indexes, *header.columns, strict=True):
            rows.append((header.group, header.variation, index, *fields))
    return rows
