"""Applies tag expressions to the driver's raw values before they reach the image and the journal."""

from __future__ import annotations

import ast
import copy
import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.core.batch import Batch, columns_of
from gateway.core.expression_tokens import NAMES
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import (
    BAD,
    GOOD,
    INVALID,
    NOT_YET_READ,
    OUT_OF_RANGE,
    OVERFLOW,
    UNCERTAIN,
    Quality,
    worst,
)
from gateway.core.values.raw_conversion import INTEGER_MAX, INTEGER_MIN, RawConversion, as_element
from gateway.pipeline.flow.conversion.raw_values import BlockConversions
from gateway.pipeline.translate.expressions.expression import Expression, compile_block

CLASSES: Final[dict[ValueType, type | tuple[type, ...]]] = {
    ValueType.BOOL: bool,
    ValueType.INT: int,
    ValueType.FLOAT: (int, float),
    ValueType.STRING: str,
}
_CLASS: Final = {ValueType.BOOL: bool, ValueType.INT: int, ValueType.FLOAT: float, ValueType.STRING: str}
_OUT_OF_RANGE_QUALITIES: Final = {"good": 0, "uncertain": UNCERTAIN | OUT_OF_RANGE, "bad": BAD | OUT_OF_RANGE}
ValueAndQuality = tuple[Value, Quality]
Write = Callable[[Value], Value]


class TagExpression(msgspec.Struct, frozen=True):
    """A tag's expression and result type. `below` and `above` give the quality of out-of-range results."""

    point: Point
    given: ValueType  # type of the driver's raw value
    expression: Expression
    below: str = "uncertain"
    above: str = "uncertain"

    @property
    def has_memory(self) -> bool:
        """Whether the expression uses the previous sample (`prev` or `dt`)."""
        return "prev" in self.expression.names or "dt" in self.expression.names

    def result(self, value: Value, quality: Quality) -> ValueAndQuality:
        """Return the result and quality for a raw value that is not bad.

        The expression may use only `value`.
        """
        if not isinstance(value, CLASSES[self.given]):
            return None, worst(quality, BAD | INVALID)
        return self.evaluate((value,), quality)

    def evaluate(self, arguments: tuple[Value, ...], quality: Quality) -> ValueAndQuality:
        """Evaluate the expression. An arithmetic error gives a bad quality instead of an exception."""
        try:
            result = self.expression.call(*arguments)
        except OverflowError:
            return None, worst(quality, BAD | OVERFLOW)
        except (ArithmeticError, ValueError):  # a division by zero, the root of a negative number
            return None, worst(quality, BAD | INVALID)
        return self.coerce(result, quality)

    def coerce(self, result: Value, quality: Quality) -> ValueAndQuality:
        """Convert a result to the tag's type, and set its quality according to the tag's range."""
        kind = self.point.type
        if kind is ValueType.FLOAT and isinstance(result, int):
            try:
                result = float(result)
            except OverflowError:
                return None, worst(quality, BAD | OVERFLOW)
        if isinstance(result, float) and not math.isfinite(result):
            return None, worst(quality, BAD | (INVALID if math.isnan(result) else OVERFLOW))
        if kind is ValueType.INT and isinstance(result, int) and not INTEGER_MIN <= result <= INTEGER_MAX:
            return None, worst(quality, BAD | OVERFLOW)
        native = self.point.native
        if native is not msgspec.UNSET and (result := as_element(native.element, result)) is None:
            return None, worst(quality, BAD | INVALID)
        low, high = self.point.low, self.point.high
        if (
            isinstance(result, int | float)
            and low is not None
            and high is not None
            and not low <= result <= high
        ):
            beyond = _OUT_OF_RANGE_QUALITIES[self.below if result < low else self.above]
            return (None if beyond & BAD else result), worst(quality, beyond) if beyond else quality
        return result, quality


def from_raw(raw: Value, conversion: RawConversion | None, expression: TagExpression | None) -> Value:
    """Return a tag's value for one raw value, or None if it is invalid or depends on earlier ones."""
    if conversion is not None:
        # Without the range, so that the caller sees a value that is outside it.
        raw = msgspec.structs.replace(conversion, limit=None).read(raw)[0]
    if raw is None or expression is None:
        return raw
    return None if expression.has_memory else expression.result(raw, 0)[0]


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


def is_arithmetic(tree: ast.AST) -> bool:
    """Return whether an expression has no condition, function or remainder."""
    return not any(
        isinstance(node, ast.IfExp | ast.Compare | ast.BoolOp | ast.Call | ast.Mod) for node in ast.walk(tree)
    )


class _Memory(msgspec.Struct):
    """The last good raw value of a tag."""

    value: Value
    source_ns: int | None
    monotonic_ns: int


class FastPath:
    """Evaluates many expressions in one call, for the common case that all values and results are valid."""

    def __init__(self, parts: Sequence[tuple[Mapping[str, int], TagExpression]]) -> None:
        """Compile the expressions. Each comes with a mapping from its variable names to value indexes."""
        tags = [tag for _, tag in parts]
        self._call = compile_block((indexes, tag.expression) for indexes, tag in parts)
        self._result_classes = tuple(_CLASS[tag.point.type] for tag in tags)
        types = {tag.point.type for tag in tags}
        self._has_integers = ValueType.INT in types
        self._has_only_floats = types == {ValueType.FLOAT}
        self._has_text = ValueType.STRING in types
        self._has_native = any(tag.point.native is not msgspec.UNSET for tag in tags)
        limits = [
            (index, tag.point.low, tag.point.high)
            for index, tag in enumerate(tags)
            if tag.point.low is not None and tag.point.high is not None
        ]
        self._limited = tuple([index for index, _, _ in limits])
        self._lows = [low for _, low, _ in limits]
        self._highs = [high for _, _, high in limits]

    def results(self, values: Sequence[Value]) -> tuple[Any, ...] | None:
        """Return all results, or None if any is invalid and the tags must be evaluated one by one.

        The caller has checked the types of the values.
        """
        if self._has_native:
            return None
        try:
            results: tuple[Any, ...] = self._call(values)
            if self._has_only_floats:
                results = tuple(map(float, results))
            elif tuple([result.__class__ for result in results]) != self._result_classes:
                pairs = zip(results, self._result_classes, strict=True)
                results = tuple(float(result) if kind is float else result for result, kind in pairs)
                if tuple([result.__class__ for result in results]) != self._result_classes:
                    return None
            numbers = (
                [result for result in results if result.__class__ is not str] if self._has_text else results
            )
            if not math.isfinite(sum(numbers)):
                return None
        except (ArithmeticError, ValueError):
            return None
        if self._has_integers and (min(numbers) < INTEGER_MIN or max(numbers) > INTEGER_MAX):
            return None
        limited = (
            results if len(self._limited) == len(results) else [results[index] for index in self._limited]
        )
        for low, number, high in zip(self._lows, limited, self._highs, strict=True):
            if not low <= number <= high:
                return None
        return results


class BlockExpressions:
    """The conversions and expressions of one layout, with their previous values."""

    def __init__(
        self,
        layout: Layout,
        tags: Mapping[str, TagExpression],
        conversions: Mapping[str, RawConversion] | None = None,
    ) -> None:
        by_column = {layout.index[tag]: conversion for tag, conversion in (conversions or {}).items()}
        self.conversions = BlockConversions(by_column)
        self.tags: Final = dict(tags)
        self._by_column: Final = {layout.index[tag]: tag_expression for tag, tag_expression in tags.items()}
        self._memory: dict[int, _Memory] = {}
        self._picks: Final = {
            column: tuple(NAMES.index(name) for name in tag_expression.expression.names)
            for column, tag_expression in self._by_column.items()
        }
        self._restarts_after_outage: Final = frozenset(
            column
            for column, tag in self._by_column.items()
            if "dt" in tag.expression.names and is_time_a_factor(tag.expression.tree)
        )
        alone = all(tag_expression.expression.names == ("value",) for tag_expression in tags.values())
        self._columns: Final = tuple(self._by_column)
        self._is_whole: Final = self._columns == tuple(range(len(layout)))
        self._raw_classes: Final = tuple(
            _CLASS[tag_expression.given] for tag_expression in self._by_column.values()
        )
        self._fast_path: Final = (
            FastPath(
                [({"value": column}, tag_expression) for column, tag_expression in self._by_column.items()]
            )
            if alone and tags
            else None
        )

    def without_state(self) -> BlockExpressions:
        """Return a copy without previous values, for another layout with the same tags and expressions."""
        block = copy.copy(self)
        block._memory = {}  # noqa: SLF001 - an instance of this class
        block.conversions = BlockConversions(self.conversions.by_column)
        return block

    def is_like(self, other: BlockExpressions) -> bool:
        """Return whether `other` has the same expressions, so that the state can be kept."""
        is_converted_alike = self.conversions.by_column == other.conversions.by_column
        return is_converted_alike and _comparison_key(self) == _comparison_key(other)

    def apply(self, batch: Batch) -> None:
        """Replace the batch's values and qualities with the results of the conversions and expressions."""
        if batch.last_values:
            batch.last_values = self._convert_flagged(batch.last_values, columns_of(batch))
        if self.conversions.by_column:
            self.conversions.apply(batch)
            if not self.tags:
                return
        if self._fast_path is not None and self._apply_fast(batch, self._fast_path):
            return
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        values = list(batch.values)
        quality = batch.quality
        qualities = list(quality) if isinstance(quality, tuple) else [quality] * len(values)
        by_column = self._by_column
        for row, column in enumerate(columns):
            tag_expression = by_column.get(column)
            if tag_expression is None:
                continue
            if qualities[row] & BAD or values[row] is None:
                values[row] = None
                if column in self._restarts_after_outage:
                    self._memory.pop(column, None)
            elif tag_expression.expression.names == ("value",):
                values[row], qualities[row] = tag_expression.result(values[row], qualities[row])
            else:
                values[row], qualities[row] = self._with_memory(
                    batch, row, column, tag_expression, qualities[row]
                )
        batch.values = tuple(values)
        first = qualities[0] if qualities else quality
        batch.quality = first if all(row_quality == first for row_quality in qualities) else tuple(qualities)

    def _convert_flagged(self, by_row: Mapping[int, Value], columns: Sequence[int]) -> dict[int, Value]:
        """Convert values that a station flagged as invalid. Expressions with state never get them."""
        converted: dict[int, Value] = {}
        for row, raw in by_row.items():
            conversion, tag = self.conversions.by_column.get(columns[row]), self._by_column.get(columns[row])
            value = raw if conversion is None else conversion.read(raw, GOOD)[0]
            if tag is not None:
                value = tag.result(value, GOOD)[0] if tag.expression.names == ("value",) else None
            if value is not None:
                converted[row] = value
        return converted

    def _apply_fast(self, batch: Batch, quick: FastPath) -> bool:
        """Try to evaluate the batch on the fast path, and return whether that succeeded."""
        if batch.columns is not None or not isinstance(batch.quality, int) or batch.quality & BAD:
            return False
        raw_values = batch.values if self._is_whole else [batch.values[column] for column in self._columns]
        if tuple([value.__class__ for value in raw_values]) != self._raw_classes:
            return False
        results = quick.results(batch.values)
        if results is None:
            return False
        if self._is_whole:
            batch.values = results
            return True
        values = list(batch.values)
        for column, result in zip(self._columns, results, strict=True):
            values[column] = result
        batch.values = tuple(values)
        return True

    def _with_memory(
        self, batch: Batch, row: int, column: int, tag_expression: TagExpression, quality: Quality
    ) -> ValueAndQuality:
        times = batch.source_time_ns
        source_ns = times[row] if isinstance(times, tuple) else times
        value = batch.values[row]
        if not isinstance(value, CLASSES[tag_expression.given]):
            return None, worst(quality, BAD | INVALID)
        before = self._memory.get(column)
        self._memory[column] = newest = _Memory(value, source_ns, batch.monotonic_ns)
        if before is None:
            if tag_expression.has_memory:
                return None, worst(quality, BAD | NOT_YET_READ)
            before = newest
        if source_ns is not None and before.source_ns is not None:
            passed_ns = source_ns - before.source_ns
        else:
            passed_ns = batch.monotonic_ns - before.monotonic_ns
        now_ns = batch.received_ns if source_ns is None else source_ns
        variables = (value, before.value, passed_ns / 1e9, now_ns / 1e9)  # in the order of NAMES
        return tag_expression.evaluate(tuple([variables[pick] for pick in self._picks[column]]), quality)


def _comparison_key(block: BlockExpressions) -> list[tuple[object, ...]]:
    return [
        (
            tag,
            tag_expression.expression.source,
            msgspec.structs.replace(tag_expression.point, device=""),  # as for a tag from a template
            tag_expression.given,
            tag_expression.below,
            tag_expression.above,
        )
        for tag, tag_expression in block.tags.items()
    ]
