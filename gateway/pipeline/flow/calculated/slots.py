"""The current state of every calculated tag and input, in lists that are indexed by slot."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final, TypeAlias

from gateway.core.batch import Batch
from gateway.core.point import Value
from gateway.core.quality import (
    BAD,
    INVALID,
    NOT_YET_READ,
    PARTIAL,
    REPLACED,
    STALE,
    Quality,
    of_value,
    worst,
)
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.conversion.expressions import CLASSES, ValueAndQuality

if TYPE_CHECKING:
    from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
    from gateway.pipeline.flow.calculated.tallies import Tally

NEVER_READ: Final = BAD | NOT_YET_READ
UNKNOWN_BITS: Final = BAD | PARTIAL | STALE  # such a value justifies no alarm beside a bad one

SlotState: TypeAlias = tuple[Value, Quality, int | None, Quality, tuple[float, float] | None]
"""A value, its quality, its device time, the quality of that time, and its bound."""


class Slots:
    """Values, qualities and times. Each change makes the tags that use it outdated."""

    def __init__(self, plan: VirtualPlan) -> None:
        names = [source.tag for point in plan.points for source in point.inputs]
        names += [point.shown.point.name for point in plan.points]
        self.names: Final = list(dict.fromkeys(names))
        self.of: Final = {name: slot for slot, name in enumerate(self.names)}
        count = len(self.of)
        self.values: Final[list[Value]] = [None] * count
        self.qualities: Final[list[Quality]] = [NEVER_READ] * count
        self.source_ns: Final[list[int | None]] = [None] * count
        self.time_quality: Final[list[Quality]] = [0] * count
        self.has_times = False  # whether any device has ever supplied a timestamp
        self.users: Final[list[list[CalculatedTag]]] = [[] for _ in range(count)]
        self.tallies: Final[dict[int, list[Tally]]] = {}
        self.unreported: Final[set[int]] = set()  # results that have changed since their last batch
        self.hidden: Final[dict[int, ValueAndQuality]] = {}  # the own results of overridden tags
        # Of bad tags that show a bound to raise their alarm: that bound, and the infinity on its open side.
        self.bounds: Final[dict[int, tuple[float, float]]] = {}
        self.classes: Final = {  # the Python types that the inputs must have
            self.of[point.name]: CLASSES.get(point.type, list)
            for layout in plan.read
            for point in layout.points
            if point.name in self.of
        }

    def set(self, slot: int, value: Value, quality: Quality) -> bool:
        """Set what the users of a slot see, and return whether that has changed."""
        if value == self.values[slot] and quality == self.qualities[slot]:
            return False
        self.values[slot], self.qualities[slot] = value, quality
        for tag in self.users[slot]:
            tag.is_outdated = True
        if self.tallies:
            for tally in self.tallies.get(slot, ()):
                tally.changed.add(slot)
        return True

    def set_result(self, slot: int, value: Value, quality: Quality) -> None:
        """Set the result of a calculated tag, which an override may hide from its users."""
        if slot in self.bounds:
            del self.bounds[slot]
            self.unreported.add(slot)
        if slot not in self.hidden:
            if self.set(slot, value, quality):
                self.unreported.add(slot)
        elif self.hidden[slot] != (value, quality):
            self.hidden[slot] = value, quality
            self.unreported.add(slot)

    def set_bound(self, slot: int, bound: tuple[float, float] | None, bad: ValueAndQuality) -> None:
        """Set a bad result, and the bound that batches carry in its place."""
        before, was_unreported = self.shown(slot), slot in self.unreported
        self.set_result(slot, *bad)
        if bound is not None:
            self.bounds[slot] = bound
        if self.shown(slot) != before:
            self.unreported.add(slot)
        elif not was_unreported:
            self.unreported.discard(slot)

    def shown(self, slot: int) -> ValueAndQuality:
        """Return what batches carry for a calculated tag."""
        return (self.bounds[slot][0], REPLACED) if slot in self.bounds else self.result(slot)

    def result(self, slot: int) -> ValueAndQuality:
        """Return the result of a calculated tag, even if it is overridden."""
        return self.hidden.get(slot) or (self.values[slot], self.qualities[slot])

    def state(self, slot: int) -> SlotState:
        """Return all that the users of a slot see."""
        time = self.source_ns[slot], self.time_quality[slot]
        return self.values[slot], self.qualities[slot], *time, self.bounds.get(slot)

    def states_with(self, earlier: Mapping[int, ValueAndQuality]) -> dict[int, SlotState]:
        """Return the states of some slots, with earlier values and qualities."""
        times, doubts = self.source_ns, self.time_quality
        return {slot: (*shown, times[slot], doubts[slot], None) for slot, shown in earlier.items()}

    def restore(self, slot: int, state: SlotState) -> None:
        """Return to a `state`."""
        value, quality, self.source_ns[slot], self.time_quality[slot], bound = state
        self.set(slot, value, quality)
        if bound is None:
            self.bounds.pop(slot, None)
        else:
            self.bounds[slot] = bound

    def set_gateway_time(self, slot: int) -> None:
        """Record that no device has a time for a result."""
        self.source_ns[slot], self.time_quality[slot] = None, 0

    def store(self, batch: Batch, rows: Iterable[tuple[int, int]]) -> None:
        """Store the given (row, slot) pairs of a batch."""
        values, qualities, read, quality = self.values, self.qualities, batch.values, batch.quality
        times, doubts = batch.source_time_ns, batch.time_quality
        has_times = self.has_times = self.has_times or times is not None
        for row, slot in rows:
            value = read[row]
            row_quality = (quality[row] if isinstance(quality, tuple) else quality) if quality else 0
            if row_quality and (row_quality := of_value(row_quality)):
                row_quality = element_quality(value, row_quality)
            if value != values[slot] or row_quality != qualities[slot]:
                if not row_quality & BAD and not isinstance(value, self.classes[slot]):
                    value, row_quality = None, worst(row_quality, BAD | INVALID)
                values[slot], qualities[slot] = value, row_quality  # as in `set`, which costs a call
                for tag in self.users[slot]:
                    tag.is_outdated = True
                if self.tallies:
                    for tally in self.tallies.get(slot, ()):
                        tally.changed.add(slot)
            if has_times:
                self.source_ns[slot] = times[row] if isinstance(times, tuple) else times
                self.time_quality[slot] = doubts[row] if isinstance(doubts, tuple) else doubts


def worst_of(qualities: Iterable[Quality]) -> Quality:
    """Return the worst level of some qualities, with all their reasons."""
    result = 0
    for quality in set(qualities):
        result = worst(result, quality)
    return result
