"""Tags with an expression: what the driver read becomes what everybody sees, before image and journal."""

from __future__ import annotations

import ast
import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.core.abilities import implements
from gateway.core.batch import Batch
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.ports import CommandTarget, JudgingTarget, RoundingTarget, SelectTarget
from gateway.core.quality import BAD, INVALID, NOT_YET_READ, OUT_OF_RANGE, OVERFLOW, UNCERTAIN, Quality, worst
from gateway.pipeline.translate.expression import NAMES, Expression, compile_block

INTEGER_MIN: Final = -(2**63)  # what a journal and a payload carry exactly, signed and unsigned
INTEGER_MAX: Final = 2**64 - 1
CLASSES: Final[dict[ValueType, type | tuple[type, ...]]] = {
    ValueType.BOOL: bool,
    ValueType.INT: int,
    ValueType.FLOAT: (int, float),
    ValueType.STRING: str,
}
_CLASS: Final = {ValueType.BOOL: bool, ValueType.INT: int, ValueType.FLOAT: float, ValueType.STRING: str}
_BEYOND: Final = {"good": 0, "uncertain": UNCERTAIN | OUT_OF_RANGE, "bad": BAD | OUT_OF_RANGE}
Made = tuple[Value, Quality]
Write = Callable[[Value], Value]


class TagExpression(msgspec.Struct, frozen=True):
    """What one tag shows. `below` and `above` its range it is good, uncertain or bad."""

    point: Point
    given: ValueType  # what the driver gives
    expression: Expression
    below: str = "uncertain"
    above: str = "uncertain"

    @property
    def has_memory(self) -> bool:
        """Whether it looks back."""
        return "prev" in self.expression.names or "dt" in self.expression.names

    def result(self, value: Value, quality: Quality) -> Made:
        """What is shown for a value that is not bad, of an expression of `value` alone."""
        if not isinstance(value, CLASSES[self.given]):
            return None, worst(quality, BAD | INVALID)
        return self.judged((value,), quality)

    def judged(self, arguments: tuple[Value, ...], quality: Quality) -> Made:
        """Call it; what has no result is bad, and nothing is raised."""
        try:
            made = self.expression.call(*arguments)
        except OverflowError:
            return None, worst(quality, BAD | OVERFLOW)
        except (ArithmeticError, ValueError):  # a division by zero, the root of a negative number
            return None, worst(quality, BAD | INVALID)
        return self.fitted(made, quality)

    def fitted(self, made: Value, quality: Quality) -> Made:
        """A result as the tag shows it: in its type, and judged by its range."""
        kind = self.point.type
        if kind is ValueType.FLOAT and isinstance(made, int):
            try:
                made = float(made)
            except OverflowError:
                return None, worst(quality, BAD | OVERFLOW)
        if isinstance(made, float) and not math.isfinite(made):
            return None, worst(quality, BAD | (INVALID if math.isnan(made) else OVERFLOW))
        if kind is ValueType.INT and isinstance(made, int) and not INTEGER_MIN <= made <= INTEGER_MAX:
            return None, worst(quality, BAD | OVERFLOW)
        low, high = self.point.low, self.point.high
        if isinstance(made, int | float) and low is not None and high is not None and not low <= made <= high:
            beyond = _BEYOND[self.below if made < low else self.above]
            return (None if beyond & BAD else made), worst(quality, beyond) if beyond else quality
        return made, quality


def is_time_a_factor(node: ast.AST, *, is_in_product: bool = False) -> bool:
    """Return whether an expression multiplies a variable by `dt`.

    Such a product assumes that the variable was known during all of `dt`, so it cannot span an outage. A rate
    such as `(value - prev) / dt` can.
    """
    if isinstance(node, ast.Name):
        return is_in_product and node.id == "dt"
    children = list(ast.iter_child_nodes(node))
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Div | ast.FloorDiv):
        children = [node.left]
    elif isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mult):
        is_in_product |= all(
            any(isinstance(part, ast.Name) for part in ast.walk(side)) for side in (node.left, node.right)
        )
    return any(is_time_a_factor(child, is_in_product=is_in_product) for child in children)


class _Memory(msgspec.Struct):
    """The last good value of a tag, as the driver gave it."""

    value: Value
    source_ns: int | None
    monotonic_ns: int


class FastPath:
    """Many results at once: where every value is good and as expected, and every result too."""

    def __init__(self, parts: Sequence[tuple[Mapping[str, int], TagExpression]]) -> None:
        """Each with the places of the values that its names mean."""
        tags = [one for _, one in parts]
        self._call = compile_block((places, one.expression) for places, one in parts)
        self._shown = tuple(_CLASS[one.point.type] for one in tags)
        types = {one.point.type for one in tags}
        self._has_whole = ValueType.INT in types
        self._has_text = ValueType.STRING in types
        limits = [
            (place, one.point.low, one.point.high)
            for place, one in enumerate(tags)
            if one.point.low is not None and one.point.high is not None
        ]
        self._limited = tuple([place for place, _, _ in limits])
        self._lows = [low for _, low, _ in limits]
        self._highs = [high for _, _, high in limits]

    def results(self, values: Sequence[Value]) -> tuple[Any, ...] | None:
        """None where something is not: then each is to be looked at. The classes of the values are right."""
        try:
            made: tuple[Any, ...] = self._call(values)
            if tuple([one.__class__ for one in made]) != self._shown:
                pairs = zip(made, self._shown, strict=True)
                made = tuple(float(one) if kind is float else one for one, kind in pairs)
                if tuple([one.__class__ for one in made]) != self._shown:
                    return None
            numbers = [one for one in made if one.__class__ is not str] if self._has_text else made
            if not math.isfinite(sum(numbers)):
                return None
        except (ArithmeticError, ValueError):
            return None
        if self._has_whole and (min(numbers) < INTEGER_MIN or max(numbers) > INTEGER_MAX):
            return None
        limited = made if len(self._limited) == len(made) else [made[place] for place in self._limited]
        for low, number, high in zip(self._lows, limited, self._highs, strict=True):
            if not low <= number <= high:
                return None
        return made


class BlockExpressions:
    """The expressions of one layout, with what they remember."""

    def __init__(self, layout: Layout, tags: Mapping[str, TagExpression]) -> None:
        self.tags: Final = dict(tags)
        self._by_column: Final = {layout.index[tag]: one for tag, one in tags.items()}
        self._memory: dict[int, _Memory] = {}
        self._picks: Final = {
            column: tuple(NAMES.index(name) for name in one.expression.names)
            for column, one in self._by_column.items()
        }
        self._restarts_after_outage: Final = frozenset(
            column
            for column, tag in self._by_column.items()
            if "dt" in tag.expression.names and is_time_a_factor(tag.expression.tree)
        )
        alone = all(one.expression.names == ("value",) for one in tags.values())
        self._columns: Final = tuple(self._by_column)
        self._is_whole: Final = self._columns == tuple(range(len(layout)))
        self._given: Final = tuple(_CLASS[one.given] for one in self._by_column.values())
        self._quick: Final = (
            FastPath([({"value": column}, one) for column, one in self._by_column.items()]) if alone else None
        )

    def is_like(self, other: BlockExpressions) -> bool:
        """Whether it does the same, so that what it remembers may stay."""
        return _what(self) == _what(other)

    def apply(self, batch: Batch) -> None:
        """Put the results in the place of the values, with their qualities."""
        if self._quick is not None and self._apply_at_once(batch, self._quick):
            return
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        values = list(batch.values)
        quality = batch.quality
        qualities = list(quality) if isinstance(quality, tuple) else [quality] * len(values)
        by_column = self._by_column
        for row, column in enumerate(columns):
            one = by_column.get(column)
            if one is None:
                continue
            if qualities[row] & BAD or values[row] is None:
                values[row] = None
                if column in self._restarts_after_outage:
                    self._memory.pop(column, None)
            elif one.expression.names == ("value",):
                values[row], qualities[row] = one.result(values[row], qualities[row])
            else:
                values[row], qualities[row] = self._with_memory(batch, row, column, one, qualities[row])
        batch.values = tuple(values)
        first = qualities[0] if qualities else quality
        batch.quality = first if all(one == first for one in qualities) else tuple(qualities)

    def _apply_at_once(self, batch: Batch, quick: FastPath) -> bool:
        """Whether that was possible."""
        if batch.columns is not None or not isinstance(batch.quality, int) or batch.quality & BAD:
            return False
        given = batch.values if self._is_whole else [batch.values[column] for column in self._columns]
        if tuple([value.__class__ for value in given]) != self._given:
            return False
        made = quick.results(batch.values)
        if made is None:
            return False
        if self._is_whole:
            batch.values = made
            return True
        values = list(batch.values)
        for column, result in zip(self._columns, made, strict=True):
            values[column] = result
        batch.values = tuple(values)
        return True

    def _with_memory(self, batch: Batch, row: int, column: int, one: TagExpression, quality: Quality) -> Made:
        times = batch.source_time_ns
        source_ns = times[row] if isinstance(times, tuple) else times
        value = batch.values[row]
        if not isinstance(value, CLASSES[one.given]):
            return None, worst(quality, BAD | INVALID)
        before = self._memory.get(column)
        self._memory[column] = newest = _Memory(value, source_ns, batch.monotonic_ns)
        if before is None:
            if one.has_memory:
                return None, worst(quality, BAD | NOT_YET_READ)
            before = newest
        if source_ns is not None and before.source_ns is not None:
            passed_ns = source_ns - before.source_ns
        else:
            passed_ns = batch.monotonic_ns - before.monotonic_ns
        now_ns = batch.received_ns if source_ns is None else source_ns
        given = (value, before.value, passed_ns / 1e9, now_ns / 1e9)  # as NAMES
        return one.judged(tuple([given[pick] for pick in self._picks[column]]), quality)


class ScaledTarget:
    """A driver whose commands are converted back first. Values that are read back are converted as usual."""

    def __init__(
        self, target: CommandTarget, writes: Mapping[str, Write], tags: Mapping[str, TagExpression]
    ) -> None:
        """`writes` and `tags` by `device/tag`."""
        self._target = target
        self._writes = writes
        self._tags = tags

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """As `CommandTarget.execute`."""
        turned = self._turned(command)
        if isinstance(turned, CommandResult):
            return turned
        result = await self._target.execute(turned, on_sent)
        if command.target not in self._writes:
            return result
        shown = self._tags.get(command.target)
        if result.value is None or shown is None or shown.has_memory:
            return msgspec.structs.replace(result, value=None)
        return msgspec.structs.replace(result, value=shown.result(result.value, 0)[0])

    def value_objection(self, command: Command) -> str:
        """As `JudgingTarget.value_objection`, in the unit of the command."""
        turned = self._turned(command)
        if isinstance(turned, CommandResult):
            return turned.reason
        if not implements(self._target, JudgingTarget):
            return ""
        reason = self._target.value_objection(turned)
        if not reason or turned is command:
            return reason
        return f"found {command.value!r}, which is {turned.value!r} for the device: {reason}"

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """As `RoundingTarget.written_value`, in the unit of the command."""
        if not implements(self._target, RoundingTarget):
            return None
        write, shown = self._writes.get(f"{device}/{tag}"), self._tags.get(f"{device}/{tag}")
        if write is None:
            return self._target.written_value(device, tag, value)
        written = self._target.written_value(device, tag, write(value))
        if written is None or shown is None or shown.has_memory:
            return None
        result = shown.result(written, 0)[0]
        is_noise = (
            isinstance(result, float)
            and isinstance(value, float)
            and math.isclose(result, value, rel_tol=1e-14)
        )
        return value if is_noise else result

    async def select(self, command: Command) -> CommandResult:
        """As `SelectTarget.select`; of a driver that cannot, the checks before it are all there is."""
        turned = self._turned(command)
        if isinstance(turned, CommandResult):
            return turned
        if isinstance(self._target, SelectTarget):
            return await self._target.select(turned)
        return command.result(Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None:
        """As `SelectTarget.cancel`."""
        if isinstance(self._target, SelectTarget):
            await self._target.cancel(selection)

    def _turned(self, command: Command) -> Command | CommandResult:
        """With the value that the device is given; or why there is none."""
        write = self._writes.get(command.target)
        if write is None:
            return command
        try:
            return msgspec.structs.replace(command, value=write(command.value))
        except (ArithmeticError, ValueError) as error:
            reason = f"found {command.value!r}, for which its expression has no value ({error})"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.VALUE)


def _what(block: BlockExpressions) -> list[tuple[object, ...]]:
    return [
        (tag, one.expression.source, one.point, one.given, one.below, one.above)
        for tag, one in block.tags.items()
    ]
