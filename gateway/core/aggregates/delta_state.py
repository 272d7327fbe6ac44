"""The state of the function `delta`, and the tuple in which it is held, saved and sent to a partner.

The tuple has the ten fields that older releases read:

    first, last, rise, doubt, second, previous, has_value, bursts, peak, trough

A counter that has only risen needs nothing else, and has None for `previous` and `peak`; its pace
takes the place of `trough`. Any other state, and then its pace, are stored in `bursts` as steps that older
releases skip, and the ten fields describe it to them.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.aggregates.meter import Meter, advance, dump_meter, load_meter, pass_over, shift

Packed: TypeAlias = tuple[Any, ...]
Change: TypeAlias = tuple[Any, Any]
"""Two consecutive readings."""

LAST, RISE, DOUBT, PREVIOUS, HAS_VALUE, PEAK, PACE = 1, 2, 3, 5, 6, 8, 9  # indexes in the tuple
_SKIPPED: Final = -1e308  # older releases ignore a burst that starts below the first reading
_DEFAULTS: Final = (None, None, None, False, None, None, True, (), None, None)


class CounterRule(enum.IntEnum):
    """How `delta` interprets its input."""

    RISING = 0
    SIGNED = 1  # a total that may fall
    SUM = 2  # every step counts, because the meters within the sum are corrected one by one


class Delta(msgspec.Struct, gc=False):
    """The readings of a period, reduced to what the meter rule needs to join it to its neighbours."""

    first: Any
    meter: Meter  # after the last reading; `offset` and `jumps` count from the start of the period
    rule: int = CounterRule.RISING
    changes: Sequence[Change] = ()  # those that are not plain, or might not be after an earlier jump
    is_cut: bool = False  # `changes` has only the first ones
    added: Any = 0  # a part of the rise that the fields above do not explain
    has_value: bool = True  # false while it holds only what was carried over from an earlier span
    is_doubtful: bool = False  # for a reason that no later reading can remove
    is_anchored: bool = False  # it starts from the reading that was current when its span began
    is_detached: bool = False  # the step to `first`, or without a value that from it, is not counted
    is_ended: bool = False  # the next reading is of another input
    estimated: Any = 0  # the part of the rise that was counted across jumps
    gap: Any = 0  # the part of the rise that was counted during an outage which began before the period
    gap_spans: int = 0  # the number of earlier spans that this outage touched; 0 if it is unknown
    pace: Any = 0  # of the earlier spans; see `next_pace`

    @property
    def rise(self) -> Any:
        """What was counted in the period."""
        return self.meter.last - self.first + self.meter.offset + self.added

    @property
    def is_carried(self) -> bool:
        """Whether it began with the meter of the period before, and so knew its open jumps."""
        return bool(self.is_anchored or self.gap_spans)

    @property
    def is_estimate(self) -> bool:
        """Whether `rise` may differ from what was counted."""
        return bool(self.is_doubtful or self.meter.jumps or self.meter.offset)


def is_plain(state: Packed) -> bool:
    """Return whether the ten fields are the whole state."""
    return state[PREVIOUS] is None and state[PEAK] is None


def pack(delta: Delta) -> Packed:
    """Return the tuple for a state. `doubt` is None if it is anchored, which older releases take as false."""
    first, meter, changes, rise = delta.first, delta.meter, delta.changes, delta.rise
    doubt = True if delta.is_estimate else None if delta.is_anchored else False
    second = changes[0][1] if changes and changes[0][0] == first else None
    if not (
        delta.rule or delta.is_cut or delta.is_detached or delta.is_ended or delta.estimated or delta.gap
        or delta.gap_spans or meter.offset or meter.jumps or meter.levels
        or any(after < before for before, after in changes)
    ):  # fmt: skip
        bursts = tuple(changes[second is not None :])
        return first, meter.last, rise, doubt, second, None, delta.has_value, bursts, None, delta.pace or None
    peak, trough = meter.levels[-1][:2] if meter.levels else (meter.last, meter.last)
    previous = meter.last if delta.is_ended else peak if peak != trough == meter.last else None
    fields = (first, dump_meter(meter), int(delta.rule), *msgspec.structs.astuple(delta)[3:-1])
    second = first if delta.is_detached else second
    summary = [first, meter.last, rise, doubt, previous]  # to notice an older release's changes
    bursts = ((_SKIPPED, (summary, fields)), (_SKIPPED, delta.pace))[: 1 + bool(delta.pace)]
    return first, meter.last, rise, doubt, second, previous, delta.has_value, bursts, peak, trough


def unpack(state: Sequence[Any]) -> Delta:
    """Return the state in a tuple of this or an older release."""
    padded: tuple[Any, ...] = (*state, *_DEFAULTS[len(state) :])
    first, last, rise, doubt, second, previous, has_value, bursts, peak, trough = padded
    if bursts and bursts[0][0] == _SKIPPED:
        summary, fields = bursts[0][1]
        if summary == [first, last, rise, doubt, previous]:
            delta = Delta(first, load_meter(fields[1]), *fields[2:])
            delta.pace = bursts[1][1] if len(bursts) > 1 else 0
            return delta
        bursts = [burst for burst in bursts if burst[0] != _SKIPPED]
    meter = Meter(last)
    if peak is not None and peak != trough:
        meter = pass_over(advance(Meter(peak), trough)[0], last)
    if not meter.levels and previous is not None:
        meter = advance(Meter(previous), last)[0]
    changes = bursts if second is None or second == first else ((first, second), *bursts)
    return Delta(
        first,
        shift(meter, -meter.offset, -meter.jumps),
        changes=changes,
        is_cut=peak is not None,
        added=rise - (last - first),
        has_value=has_value,
        is_doubtful=bool(doubt),
        is_anchored=doubt is None,
        is_detached=second == first,
        is_ended=previous == last,
        pace=(peak is None and trough) or 0,
    )
