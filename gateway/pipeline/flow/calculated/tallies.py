"""Keeps the aggregates of many tags up to date, at the cost of those that have changed."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from decimal import Context, Decimal
from typing import Any, Final

from gateway.core.quality import BAD, GOOD, INVALID, OVERFLOW, REPLACED, Quality, is_good, worst
from gateway.pipeline.flow.calculated.slots import UNKNOWN_BITS, Slots, worst_of
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.translate.expressions.decimal_sums import total
from gateway.pipeline.translate.expressions.expression_aggregates import Aggregate, ReducedExpression
from gateway.pipeline.translate.expressions.expression_bounds import Bounds, BoundsFunction, compile_bounds

_EXACT: Final = Context(prec=700)  # holds the sum of the largest and the smallest float


class Tally:
    """One aggregate. Floats are added as exact decimals, so the sum does not depend on earlier values."""

    def __init__(self, aggregate: Aggregate, inputs: Sequence[int], slots: Slots) -> None:
        self._function: Final = aggregate.function
        self._selection: Final = aggregate.selection
        self._slots: Final = slots
        self.changed: Final = {inputs[index] for index in aggregate.inputs}  # since the last result
        self._counted: Final[dict[int, tuple[Any, Quality]]] = {}  # by slot
        self.unknown: Final[set[int]] = set()  # the slots that set no bound, at the last result
        self._qualities: Final = Counter[Quality]()
        self._values: Final = Counter[Any]()  # only for `min` and `max`
        self._extreme: Any = None  # None: it must be searched for
        self._count = self._floats = self._integer_sum = 0
        self._float_sum = Decimal(0)
        for slot in self.changed:
            slots.tallies.setdefault(slot, []).append(self)

    def result(self) -> ValueAndQuality:
        """Return the aggregate of the current values."""
        for slot in self.changed:
            if slot in self._counted:
                self._add(*self._counted[slot], -1)
            self._counted[slot] = state = self._state_of(slot)
            self._add(*state, 1)
            if state[1] or self.unknown:
                (self.unknown.add if state[1] & UNKNOWN_BITS else self.unknown.discard)(slot)
        self.changed.clear()
        qualities = [quality for quality, count in self._qualities.items() if count]
        if self._selection == "usable" and 0 < self._count < len(self._counted):
            qualities = [REPLACED if quality & BAD else quality for quality in qualities]
        quality = worst_of(qualities)
        return None if quality & BAD else self._value(), quality

    def bounds(self, of_slots: Mapping[int, Bounds]) -> Bounds:
        """Return the bounds of the last result, from those of the slots in `unknown`."""
        for slot in self.unknown:
            self._add(*self._counted[slot], -1)
        sides = [of_slots[slot][0] for slot in self.unknown], [of_slots[slot][1] for slot in self.unknown]
        if self._function in {"min", "max"}:
            known = [self._value()] if self._count else []
            low, high = ((min if self._function == "min" else max)(known + ends) for ends in sides)
        else:
            low, high = (self._of_total(total(self._total(), *ends), len(self._counted)) for ends in sides)
        for slot in self.unknown:
            self._add(*self._counted[slot], 1)
        return low, high

    def _state_of(self, slot: int) -> ValueAndQuality:
        value, quality = self._slots.values[slot], self._slots.qualities[slot]
        if isinstance(value, float) and not (math.isfinite(value) or quality & BAD):
            quality = BAD | (INVALID if math.isnan(value) else OVERFLOW)
        return (is_good(quality), GOOD) if self._selection == "good" else (value, quality)

    def _add(self, value: Any, quality: Quality, weight: int) -> None:
        self._qualities[quality] += weight
        if quality & BAD:
            return
        self._count += weight
        if self._function in {"min", "max"}:
            self._values[value] += weight
            if not self._values[value]:
                del self._values[value]
                self._extreme = None if value == self._extreme else self._extreme
            elif self._extreme is not None:
                self._extreme = (min if self._function == "min" else max)(self._extreme, value)
        elif isinstance(value, float):
            self._floats += weight
            self._float_sum = _EXACT.add(self._float_sum, Decimal(repr(weight * value)))
        else:
            self._integer_sum += weight * value

    def _value(self) -> Any:
        function = self._function
        if function in {"min", "max"}:
            if self._extreme is None:
                self._extreme = (min if function == "min" else max)(self._values)
            return self._extreme
        return self._of_total(self._total(), self._count)

    def _total(self) -> float:
        return float(_EXACT.add(self._float_sum, self._integer_sum)) if self._floats else self._integer_sum

    def _of_total(self, added: float, count: int) -> Any:
        if self._function in {"sum", "count"}:
            return added
        if self._function == "mean":
            return added / count
        return {"any": added > 0, "all": added == count, "vote": 2 * added > count}[self._function]


class TalliedExpression:
    """Evaluates an expression from its tallies and its other inputs."""

    def __init__(self, reduced: ReducedExpression, inputs: Sequence[int], slots: Slots) -> None:
        self._reduced: Final = reduced
        self._slots: Final = slots
        self._tallies: Final = [Tally(aggregate, inputs, slots) for aggregate in reduced.aggregates]
        self._others: Final = [inputs[index] for index in reduced.others]
        self._bounds: BoundsFunction | None = None  # compiled when it is first needed

    def result(self) -> ValueAndQuality:
        """Return what the whole expression gives."""
        slots = self._slots
        states = [tally.result() for tally in self._tallies]
        states += [(slots.values[slot], slots.qualities[slot]) for slot in self._others]
        values, qualities = zip(*states, strict=True)
        if self._reduced.tests_quality:
            return self._reduced.rule.result(values, qualities)
        if (quality := worst_of(qualities)) & BAD:
            return None, quality
        value, own = self._reduced.rule.result(values, qualities)
        return value, worst(own, quality)

    def open_slots(self) -> list[int]:
        """Return the inputs whose bounds `bounds` needs. The tallies have the others."""
        for tally in self._tallies:
            tally.result()
        return [*self._others, *(slot for tally in self._tallies for slot in tally.unknown)]

    def bounds(self, of_slots: Mapping[int, Bounds]) -> Bounds:
        """As `Formula.bounds`."""
        if self._bounds is None:
            self._bounds = compile_bounds(self._reduced.tree, self._reduced.names)
        inputs = [tally.bounds(of_slots) for tally in self._tallies]
        return self._bounds(inputs + [of_slots[slot] for slot in self._others])
