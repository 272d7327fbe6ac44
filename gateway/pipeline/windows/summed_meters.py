"""Applies the meter rule to each meter of a sum, and says how the sum's next step must be corrected."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple

from gateway.core.aggregates.counter_steps import WRAP_PART, are_small_rises, is_steep
from gateway.core.aggregates.meter import Meter, advance, dump_meter, load_meter, pass_over
from gateway.core.aggregates.meter_pace import dwarfs
from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout
from gateway.core.quality import LEVEL_MASK, of_value
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.reporting.batch_rows import item_at, picker
from gateway.pipeline.windows.plan import Formula, MeterSum, MeterTerm, ValuePosition
from gateway.pipeline.windows.saved import SavedMeter

_PENDING: Final = "correction of "


class Correction(NamedTuple):
    """What the meters of a sum add to its next step."""

    amount: Any  # None: the step is left out, because its share of consumption is unknown
    jumps: int  # as in `Meter`


class _Number:
    """A meter or a factor, with the sums that contain it."""

    __slots__ = ("factors", "formula", "meter", "rose_ns", "since", "terms")

    def __init__(self, formula: Formula) -> None:
        self.formula = formula
        self.terms: list[tuple[MeterSum, MeterTerm]] = []
        self.factors: list[tuple[MeterSum, _Number | None]] = []  # with the other operand of a product
        self.meter: Meter | None = None
        self.rose_ns = -1  # monotonic time of the last rise
        self.since: tuple[int, Any] | None = None  # monotonic time and total of the first reading that it saw


class _LayoutInputs:
    """The numbers that are read or calculated from one layout, by column."""

    __slots__ = ("columns", "pick", "scan")

    def __init__(self, columns: dict[int, list[_Number]]) -> None:
        self.columns = columns
        are_plain = all(
            len(numbers) == 1 and not (number.factors or number.formula.call or number.formula.may_fall)
            for numbers in columns.values()
            for number in numbers
        )
        self.pick = picker(tuple(columns)) if are_plain else None
        self.scan: tuple[Any, ...] = ()  # the last good scan, if it had only plain rises; newer than `meter`

    def unpack_scan(self) -> None:
        """Bring each meter up to date."""
        for (number,), value in zip(self.columns.values(), self.scan, strict=True) if self.scan else ():
            assert number.meter is not None
            number.meter = pass_over(number.meter, value)
        self.scan = ()

    def pack_scan(self) -> None:
        """Let plain rises take the fast path, unless one of them might undo a jump."""
        if self.pick is not None:
            meters = [number.meter for (number,) in self.columns.values()]
            readings = [meter.last for meter in meters if meter is not None and not meter.levels]
            self.scan = tuple(readings) if len(readings) == len(meters) else ()


class SummedMeters:
    """The meters and factors within the arguments of `delta`. It sees each batch before the sums do."""

    def __init__(self, sums: Sequence[MeterSum], span_ns: Callable[[MeterSum, int], int]) -> None:
        """`span_ns` returns the length of a sum's span at a monotonic time."""
        self._sums: Final = sums
        self._span_ns: Final = span_ns
        self._numbers: Final[dict[tuple[str, bool], _Number]] = {}
        self._values: Final[dict[ValuePosition, Any]] = {}  # the last good values of the inputs
        self.pending: Final[dict[MeterSum, Correction]] = {}
        for total in sums:
            for term in total.terms:
                self._number(term.formula).terms.append((total, term))
            for factor, other in total.factors:
                self._number(factor).factors.append((total, None if other is None else self._number(other)))
        layouts: dict[Layout, dict[int, list[_Number]]] = {}
        for number in self._numbers.values():
            for layout, column in number.formula.inputs:
                layouts.setdefault(layout, {}).setdefault(column, []).append(number)
        self.layouts: Final = {layout: _LayoutInputs(columns) for layout, columns in layouts.items()}

    def _number(self, formula: Formula) -> _Number:
        return self._numbers.setdefault((formula.identity, formula.may_fall), _Number(formula))

    # Readings

    def add_batch(self, batch: Batch) -> None:
        """Process a batch of one of `layouts`."""
        layout = self.layouts[batch.layout]
        if layout.scan and layout.pick is not None and batch.columns is None and not batch.quality:
            scan = layout.pick(batch.values)
            if None not in scan and are_small_rises(layout.scan, scan):
                layout.scan = scan
                return
        before = layout.scan
        layout.unpack_scan()
        steps = []
        for number, reading in self._readings(layout, batch):
            old = number.meter
            if old is None:
                number.meter = Meter(reading)
            elif reading != old.last:
                number.rose_ns = batch.monotonic_ns if reading > old.last else number.rose_ns
                number.meter = advance(old, reading, may_fall=number.formula.may_fall)[0]
                steps.append((number, old, number.meter))
            if number.since is None and number.meter is not None:
                number.since = batch.monotonic_ns, number.meter.total
        for number, old, new in steps:
            self._on_change(number, old, new, batch.monotonic_ns)
        if before or not batch.quality:
            layout.pack_scan()

    def _readings(self, layout: _LayoutInputs, batch: Batch) -> Iterator[tuple[_Number, Any]]:
        """Yield the good readings in order, and then the results of the formulas that use them."""
        formulas: dict[_Number, None] = {}
        for row, column in enumerate(columns_of(batch)):
            if column not in layout.columns:
                continue
            value = batch.values[row]
            if batch.quality and element_quality(value, of_value(item_at(batch.quality, row))) & LEVEL_MASK:
                continue
            self._values[ValuePosition(batch.layout, column)] = value
            for number in layout.columns[column]:
                if number.formula.call is not None:
                    formulas[number] = None
                elif isinstance(value, int | float) and value == value:
                    yield number, value
        for number in formulas:
            if (reading := self._calculate(number.formula)) is not None:
                yield number, reading

    def _calculate(self, formula: Formula) -> Any:
        arguments = [self._values.get(position) for position in formula.inputs]
        if formula.call is None or None in arguments:
            return None
        try:
            result = formula.call(*arguments)
        except (ArithmeticError, ValueError):  # the sum is bad for the same reason
            return None
        return result if result == result else None

    def _on_change(self, number: _Number, old: Meter, new: Meter, now_ns: int) -> None:
        for total, other in number.factors:
            if other is None or other.meter is None or abs(old.last) <= abs(other.meter.last):
                self.add_correction(total, Correction(None, 1))
        if (old.offset, old.jumps) == (new.offset, new.jumps):
            if is_steep(old.last, new.last) and not number.formula.may_fall:
                self._mark_too_fast(number, old, new.last, now_ns)
            return
        if new.last < old.last and new.jumps > old.jumps:
            highs = [
                (high, ratio) for total, term in number.terms for high, ratio in self._highs(total, term)
            ]
            if any(high.rose_ns == now_ns and old.last < ratio for high, ratio in highs):
                number.meter = Meter(new.last, old.offset, old.jumps)  # the carry in `mwh * 1000 + kwh`
                return
            if any(0 < ratio - old.last + new.last <= ratio / WRAP_PART for _, ratio in highs):
                number.meter = new = new._replace(offset=old.offset)  # the high part may follow later
        for total, term in number.terms:
            amount = None if term.scope else term.weight * (new.offset - old.offset)
            self.add_correction(total, Correction(amount, 1 if term.scope else new.jumps - old.jumps))

    def _mark_too_fast(self, number: _Number, old: Meter, reading: Any, now_ns: int) -> None:
        """Make a rise an estimate in each sum for whose span it dwarfs the meter's average, even one of 0."""
        assert number.since is not None
        since_ns, start = number.since
        for total, _ in number.terms:
            rest = (old.total - start) * min(1, self._span_ns(total, now_ns) / max(now_ns - since_ns, 1))
            if dwarfs(old.last, reading, max(rest, 0)):
                self.add_correction(total, Correction(0, 1))

    def _highs(self, total: MeterSum, low: MeterTerm) -> Iterator[tuple[_Number, float]]:
        """Yield the terms that may be the high part of the same counter, each with its relative weight."""
        for term in total.terms:
            if term.scope == low.scope and low.weight and term.weight / low.weight > 1:
                yield self._number(term.formula), term.weight / low.weight

    def add_correction(self, total: MeterSum, new: Correction) -> None:
        """Add to the correction that waits for a sum's next good value."""
        old = self.pending.get(total, Correction(0, 0))
        if old.amount is None or new.amount is None:
            self.pending[total] = Correction(None, 1)
        else:
            self.pending[total] = Correction(old.amount + new.amount, old.jumps + new.jumps)

    # Reloads, restarts and the partner

    def states(self, total: MeterSum | None = None) -> Iterator[SavedMeter]:
        """Yield the state of the meters and corrections: of one sum, or else of all."""
        for number in self._numbers.values() if total is None else self._numbers_of(total):
            formula = number.formula
            self.layouts[formula.inputs[0].layout].unpack_scan()
            if (meter := number.meter) is not None:
                drop = itemgetter(0, 1)(meter.levels[-1]) if meter.levels else None
                yield SavedMeter(formula.identity, (), meter.last, drop, formula.origin, dump_meter(meter))
        for owner, (amount, jumps) in self.pending.items():
            if total is None or owner is total:
                yield SavedMeter(_PENDING + owner.identity, (jumps,), _as_float(amount), None)

    def restore(self, states: Iterable[SavedMeter], total: MeterSum | None = None) -> None:
        """Continue from `states`. With `total`, they are the partner's, and replace those of that sum."""
        previous = {saved.identity: saved for saved in states}
        for number in self._numbers.values() if total is None else self._numbers_of(total):
            formula, saved = number.formula, previous.get(number.formula.identity)
            self.layouts[formula.inputs[0].layout].unpack_scan()
            is_same_input = saved is not None and (total is not None or saved.origin in {"", formula.origin})
            number.meter = _meter_of(saved) if saved is not None and is_same_input else None
            number.since = None
        for owner in self._sums if total is None else (total,):
            self.pending.pop(owner, None)
            if (saved := previous.get(_PENDING + owner.identity)) is not None:
                self.pending[owner] = Correction(saved.last, saved.indexes[0])

    def _numbers_of(self, total: MeterSum) -> list[_Number]:
        formulas = [*(term.formula for term in total.terms), *(factor for factor, _ in total.factors)]
        return list(dict.fromkeys(map(self._number, formulas)))


def _as_float(amount: Any) -> float | None:
    return None if amount is None else float(amount)


def _meter_of(saved: SavedMeter) -> Meter | None:
    """Return a saved meter. Older releases saved only its reading, and those around its last drop."""
    if saved.meter:
        return load_meter(saved.meter)
    if saved.last is None or saved.indexes:
        return None
    if saved.drop is None:
        return Meter(saved.last)
    return pass_over(advance(Meter(saved.drop[0]), saved.drop[1])[0], saved.last)
