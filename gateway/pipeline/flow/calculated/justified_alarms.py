"""Lets a tag with a bad input raise the alarm that every value of that input would raise.

A result that the known inputs settle is the tag's value. Otherwise the tag shows the bound that is nearest to
normal, and stays bad for the tags that use it, since they would take the bound for the value.
A latch without an alarm stays bad, but remembers a state that the known inputs settle.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from functools import cached_property
from typing import Final

from gateway.core.point import Value, ValueType
from gateway.core.quality import BAD, GOOD, REPLACED
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.formulas import Formula, bounds_of
from gateway.pipeline.flow.calculated.slots import UNKNOWN_BITS, Slots
from gateway.pipeline.flow.calculated.triggers import ORDER
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.translate.expressions.expression_bounds import ANY, ANY_BOOL, Bounds


class JustifiedAlarms:
    """Finds the bounds of a bad tag from its inputs, and from those behind its bad inputs."""

    def __init__(self, plan: VirtualPlan, slots: Slots, stateless: Mapping[int, CalculatedTag]) -> None:
        self._stateless: Final = stateless  # by slot
        self._plan: Final = plan
        self._slots: Final = slots
        self._formulas: Final[dict[CalculatedTag, Formula]] = {}

    @cached_property
    def _booleans(self) -> set[int]:
        points = [point for layout in (*self._plan.read, *self._plan.layouts) for point in layout.points]
        return {self._slots.of.get(point.name, -1) for point in points if point.type is ValueType.BOOL}

    def set_result(
        self, tag: CalculatedTag, bad: ValueAndQuality, before: Mapping[int, ValueAndQuality]
    ) -> None:
        """Store a bad result, or what justifies an alarm. `before` hides an unfinished instant."""
        alarm, slots = tag.point.alarm, self._slots
        low, high = self._bounds(tag, before)
        if alarm is None:
            slots.set_result(tag.index, *bad)
            if low == high:
                tag.latch(state=bool(low))
        elif low != high:
            bound = (
                (low, math.inf) if low > alarm.above else (high, -math.inf) if high < alarm.below else None
            )
            slots.set_bound(tag.index, bound, bad)
        elif alarm.holds(low):
            slots.set_result(tag.index, low, REPLACED)
            if isinstance(low, bool):
                tag.latch(state=low)
        else:
            slots.set_result(tag.index, *bad)

    def settled(
        self, tag: CalculatedTag, bad: ValueAndQuality, before: Mapping[int, ValueAndQuality]
    ) -> ValueAndQuality:
        """Return what the users of a tag would see after `set_result`."""
        assert tag.point.alarm is not None
        low, high = self._bounds(tag, before)
        return (low, REPLACED) if low == high and tag.point.alarm.holds(low) else bad

    def _bounds(self, tag: CalculatedTag, before: Mapping[int, ValueAndQuality]) -> Bounds:
        slots, behind = self._slots, [tag]
        known: dict[int, Bounds] = {}
        for user in behind:  # it grows, because a chain may be too long for recursion
            for slot in user.tallied.open_slots() if user.tallied and not before else user.slots:
                if slot not in known:
                    state = before.get(slot) or (slots.values[slot], slots.qualities[slot])
                    known[slot] = bounds = bounds_of(state, unless=UNKNOWN_BITS)
                    inner = self._stateless.get(slot) if bounds is ANY else None
                    if inner is not None and inner.point.rule is None and slot not in slots.hidden:
                        behind.append(inner)
                    elif bounds is ANY and slot in self._booleans:
                        known[slot] = ANY_BOOL
        if all(low == high for low, high in known.values()):  # it is bad by itself, as after a division by 0
            return ANY
        for user in sorted(behind, key=ORDER):
            if user.tallied and not before:
                low, high = user.tallied.bounds(known)
            else:
                formula = self._formulas.get(user) or self._formulas.setdefault(user, Formula(user.point))
                earlier: list[Bounds] = [(user.prev, user.prev)] if user.point.names else []
                low, high = formula.bounds(earlier + [known[slot] for slot in user.slots])
            if user.index in self._booleans:
                known[user.index] = low > 0, high > 0
            else:
                known[user.index] = _in_type(user, low, high)
        return known[tag.index]


def _in_type(tag: CalculatedTag, low: Value, high: Value) -> Bounds:
    """Convert bounds as the tag's results are converted. One that would be bad is no bound."""
    (low, low_quality), (high, high_quality) = (tag.point.shown.coerce(end, GOOD) for end in (low, high))
    return ANY[0] if low_quality & BAD else low, ANY[1] if high_quality & BAD else high
