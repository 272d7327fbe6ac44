"""Time spans in which a server's values were missed, and which values of its history belong to them."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from drivers.opcua.wire.values import DataValue

TEXT_MAX: Final = 64  # longer strings are stored as a digest


class Mark(NamedTuple):
    """Identifies one value of a tag. Several values can share a timestamp if the server's clock is coarse."""

    time_ns: float  # source timestamp; infinite if the server gave none, which means now
    value: bool | int | float | str | None  # a long or composite value is replaced by its digest


def mark_at(time_ns: float, value: Any) -> Mark:
    """Return the mark for a timestamp and a raw server value."""
    is_short = value is None or isinstance(value, int) or (isinstance(value, str) and len(value) <= TEXT_MAX)
    if is_short or (isinstance(value, float) and math.isfinite(value)):
        return Mark(time_ns, value)
    return Mark(time_ns, hashlib.sha256(repr(value).encode()).hexdigest()[:TEXT_MAX])


def mark_of(data: DataValue) -> Mark:
    """Return the mark of a DataValue."""
    time_ns = math.inf if data.source_time_ns is None else data.source_time_ns
    return mark_at(time_ns, None if data.value is None else data.value.value)


def values_after(values: Sequence[DataValue], mark: Mark, *, is_known: bool) -> list[DataValue]:
    """Return the values that follow `mark`. The input must be in order.

    If the mark is not among them, values with the same timestamp count as new unless `is_known` is true.
    """
    marks = [mark_of(data) for data in values]
    last = max(
        (index for index, candidate in enumerate(marks) if candidate == mark),
        default=len(values) if is_known else -1,
    )
    return [
        data
        for index, data in enumerate(values)
        if marks[index].time_ns > mark.time_ns or (marks[index].time_ns == mark.time_ns and index > last)
    ]


def values_before(values: Sequence[DataValue], mark: Mark) -> list[DataValue]:
    """Return the values that precede `mark`. The input must be in order."""
    marks = [mark_of(data) for data in values]
    first = marks.index(mark) if mark in marks else len(values)
    return [
        data
        for index, data in enumerate(values)
        if marks[index].time_ns < mark.time_ns or (marks[index].time_ns == mark.time_ns and index < first)
    ]


class Span:
    """A gap in a tag's values, from the last value passed on to the first live value after the outage."""

    def __init__(self, start: Mark) -> None:
        self.begin = start  # advances as the history is read
        self.end: Mark | None = None  # None until a live value arrives
        self.has_history = False  # whether any history value was found in the span

    def is_reached(self, values: Sequence[DataValue]) -> bool:
        """Return whether the values reach the end of the span, so that nothing before it is missing."""
        end: Final = self.end
        return end is not None and any(
            mark == end or end.time_ns < mark.time_ns < math.inf for mark in map(mark_of, values)
        )
