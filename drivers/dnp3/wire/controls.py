"""Controls: what is asked of outputs, and what became of each."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from drivers.dnp3.wire.objects import Objects, indexed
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
ANALOG_INT32: Final = 1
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
    """A control relay output block for one point (g12v1). `count`: 0..255; times up to 2³² - 1 ms."""
    code = control_code(operation, trip_close=trip_close, clear=clear)
    return indexed(12, 1, (index,), (code,), (count,), (on_ms,), (off_ms,), (Status.SUCCESS,))


def analog_output(index: int, value: float, variation: int = ANALOG_FLOAT) -> Objects:
    """A set point for one point (g41): as `ANALOG_INT32`, `_INT16`, `_FLOAT` or `_DOUBLE`."""
    return indexed(41, variation, (index,), (value,), (Status.SUCCESS,))


def is_on(code: int) -> bool:
    """What a control code asks for: latch on, pulse on and close are on; everything else is off."""
    trip_close, operation = code >> TRIP_CLOSE_SHIFT, code & OPERATION_MASK
    if trip_close != TripClose.NUL:
        return trip_close == TripClose.CLOSE
    return operation in {Operation.LATCH_ON, Operation.PULSE_ON}


def are_controls(objects: Iterable[Objects]) -> bool:
    """Whether a request to select or operate has these, and something to do."""
    found = list(objects)
    return bool(found) and all(
        one.group in GROUPS and one.qualifier in _BY_INDEX and one.columns and one.indexes for one in found
    )


def statuses(sent: Sequence[Objects], answered: Sequence[Objects]) -> list[Status] | None:
    """What became of each point of a request, in its order; None where the answer is not its echo.

    A device that answers fewer or other objects, or other values, did not confirm what was asked. It may
    leave out what stands behind a point that it refused.
    """
    wanted, found = _rows(sent), _rows(answered)
    if found is None or wanted is None or not found or len(found) > len(wanted):
        return None
    if any(one[:-1] != other[:-1] for one, other in zip(wanted, found, strict=False)):
        return None
    said = [_status(row[-1]) for row in found]
    if len(found) < len(wanted) and all(one is Status.SUCCESS for one in said):
        return None
    return said + [Status.UNDEFINED] * (len(wanted) - len(found))


def are_all_accepted(sent: Sequence[Objects], answered: Sequence[Objects]) -> bool:
    """Whether every point was confirmed with SUCCESS."""
    said = statuses(sent, answered)
    return said is not None and all(one is Status.SUCCESS for one in said)


def with_statuses(objects: Sequence[Objects], said: Iterable[Status]) -> list[Objects]:
    """The echo of a request, with what became of each point, in its order; a single one for the rest."""
    each = iter(said)
    status = Status.UNDEFINED
    found = []
    for one in objects:
        column = []
        for _ in one.indexes:
            status = next(each, status)
            column.append(status)
        found.append(msgspec.structs.replace(one, columns=(*one.columns[:-1], tuple(column))))
    return found


def _status(octet: int) -> Status:
    try:
        return Status(octet & 0x7F)
    except ValueError:
        return Status.UNDEFINED


def _rows(objects: Sequence[Objects]) -> list[tuple[Any, ...]] | None:
    """Group, variation, index, fields, status of each point."""
    rows: list[tuple[Any, ...]] = []
    for one in objects:
        if one.group not in GROUPS or not one.columns:
            return None
        for index, *fields in zip(one.indexes, *one.columns, strict=True):
            rows.append((one.group, one.variation, index, *fields))
    return rows
