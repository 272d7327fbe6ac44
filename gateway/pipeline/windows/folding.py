"""The rows of a source, and the aggregation of one column into the tags that use it."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from gateway.core.aggregates.time_functions import State, Times
from gateway.core.point import Value
from gateway.core.quality import LEVEL_MASK, REPLACED, STALE, UNCERTAIN, Quality, of_value, worst
from gateway.pipeline.windows.running import RunningTag

Cell: TypeAlias = tuple[Value, Quality, bool]
"""One column of one row, and whether the value is new or carried over from an earlier row."""
_pack: Final = msgspec.msgpack.Encoder().encode
_unpack: Final = msgspec.msgpack.Decoder(list[Any]).decode


class Row(NamedTuple):
    """The values of a source at one moment."""

    from_ns: int  # monotonic
    read_ns: int  # read time; earlier than `from_ns` if carried over from the previous span
    packed: bytes | Sequence[Value]  # packed, it takes a tenth of the memory of unshared number objects
    quality: Quality | Sequence[Quality]
    recorded: frozenset[int] | None  # columns that are new in this row; None means all

    @property
    def values(self) -> Sequence[Value]:
        """The unpacked values, by column."""
        return _unpack(self.packed) if isinstance(self.packed, bytes) else self.packed

    def cell(self, column: int, value: Value) -> Cell:
        """Return one column, whose value the caller has unpacked."""
        quality = of_value(self.quality if isinstance(self.quality, int) else self.quality[column])
        return value, quality, self.recorded is None or column in self.recorded


def pack_values(values: Sequence[Value]) -> bytes | Sequence[Value]:
    """Return values for `Row.packed`."""
    try:
        return _pack(values)
    except (OverflowError, UnicodeEncodeError):  # an integer beyond 64 bits, or a lone surrogate
        return values


def by_marked_values(
    tags: Sequence[RunningTag], cells: Sequence[Cell]
) -> Iterable[tuple[bool, Sequence[RunningTag]]]:
    """Divide the tags by whether they count one of the cells although it is not good."""
    if all(cell[1] != REPLACED for cell in cells):
        return [(False, tags)]
    return [
        (counts, [t for t in tags if t.tag.counts_marked(REPLACED) is counts]) for counts in (False, True)
    ]


def fold_cells(
    tags: Sequence[RunningTag],
    cells: Iterable[Cell],
    times: Times,
    *,
    stale: Collection[int],
    is_fresh: bool,
    may_be_nan: bool,
    counts_marked: bool,
) -> None:
    """Add the good values to the tags. `counts_marked` is as in `WindowTag`.

    `stale` has the positions of the values that went stale, and `is_fresh` is true if the last one did not.
    """
    values, recorded, positions = list[Value](), list[Value](), list[int]()
    gaps: list[int] = []  # for each, the number of good values before it
    quality: Quality = 0
    for position, ((value, quality, is_new), length) in enumerate(zip(cells, times.seconds, strict=True)):
        if counts_marked and quality == REPLACED and (length or is_new):
            gaps.append(len(values))
        elif quality & LEVEL_MASK or not (length or is_new):
            if length or position in stale:
                gaps.append(len(values))
            continue
        values.append(value)
        positions.append(position)
        if is_new:
            recorded.append(value)
        if position in stale:
            gaps.append(len(values))
    for tag in tags:
        is_outdated = not is_fresh and tag.tag.function == "delta"
        tag.quality = worst(quality, UNCERTAIN | STALE) if is_outdated else quality
    if gaps:
        bridging = [tag for tag in tags if tag.bridges_gaps]
        tags = [tag for tag in tags if not tag.bridges_gaps]
        for tag in tags:
            tag.mark_gap()
        # Whether a gap matters to a `delta` depends on the readings before it.
        for start, end in pairwise([0, *dict.fromkeys(gaps), None]) if bridging else ():
            if part := values[start:end]:
                fold(bridging, part, times.part(positions[start:end]), (), may_be_nan=may_be_nan)
            for tag in bridging if end is not None else ():
                tag.mark_gap()
    if values:
        times = times if len(values) == len(times.seconds) else times.part(positions)
        fold(tags, values, times, recorded, may_be_nan=may_be_nan)


def fold(
    tags: Sequence[RunningTag],
    values: Sequence[Any],
    times: Times,
    recorded: Sequence[Any],
    *,
    may_be_nan: bool,
) -> None:
    """Add good values. Each function is calculated once, however many tags use it."""
    numbers = values, times, recorded
    if may_be_nan and math.isnan(sum(values)):  # NaN is counted but excluded from other aggregates
        numbers = _without_nan(values, times, recorded)
        for tag in tags:
            tag.is_partial = True
    states: dict[object, State] = {}
    for tag in tags:
        function = tag.function
        if function.of not in states:
            arguments = (values, times, recorded) if function.takes_anything else numbers
            states[function.of] = function.of(*arguments) if arguments[0] else None
        state = states[function.of]
        if state is not None:
            tag.merge_state(state)


def _without_nan(
    values: Sequence[Any], times: Times, recorded: Sequence[Any]
) -> tuple[Sequence[Any], Times, Sequence[Any]]:
    """Return the arguments of `Function.of` with numbers only."""
    positions = [position for position, value in enumerate(values) if value == value]
    numbers = [values[position] for position in positions]
    return numbers, times.part(positions), [value for value in recorded if value == value]
