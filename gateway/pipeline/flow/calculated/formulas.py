"""Evaluates a calculated tag although some inputs may be unknown."""

from __future__ import annotations

import ast
from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

from gateway.core.point import Value
from gateway.core.quality import BAD, COMM_LOST, GOOD, worst
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.translate.expressions.expression import compile_part

Known: TypeAlias = ValueAndQuality | None
"""A state, or None if it is unknown."""
UNKNOWN: Final[ValueAndQuality] = (None, BAD | COMM_LOST)  # how an unknown state is published
_Partial: TypeAlias = Callable[[Sequence[Value]], Value]
"""Takes the good inputs, with None for the others. Returns None if they do not settle the result."""


class Formula:
    """A tag whose result depends only on the values of its inputs at one moment."""

    def __init__(self, point: VirtualPoint) -> None:
        self._point: Final = point
        self._settle: _Partial | None = None  # compiled when it is first needed

    def result(self, inputs: Sequence[Known]) -> Known:
        """Return the result for the states of the inputs."""
        point, is_complete = self._point, None not in inputs
        values, qualities = zip(*[state or UNKNOWN for state in inputs], strict=True)
        if point.rule is not None:
            rule = point.shown.expression.quality_rule
            if rule and any(state is None and n not in rule.operands for n, state in enumerate(inputs)):
                return None  # `good` must not take an unknown input for a bad one
            value, quality = point.rule.result(values, qualities)
            if quality & BAD:
                return (None, quality) if is_complete else None
            return point.shown.coerce(value, quality)
        quality = GOOD
        for each in set(qualities):
            quality = worst(quality, each)
        if not quality & BAD:
            return point.shown.evaluate(values, quality)
        if self._settle is None:
            names = point.shown.expression.names
            self._settle = _partial(point.shown.expression.tree, {name: n for n, name in enumerate(names)})
        settled = self._settle(
            [None if flaw else value for value, flaw in zip(values, qualities, strict=True)]
        )
        if settled is not None:
            return point.shown.coerce(settled, GOOD)
        return (None, quality) if is_complete else None


def _partial(node: ast.expr, indexes: dict[str, int]) -> _Partial:
    match node:
        case ast.Name(id=name):
            index = indexes[name]
            return lambda values: values[index]
        case ast.BoolOp(op=ast.Or(), values=operands) | ast.Call(func=ast.Name(id="any"), args=operands):
            return _settled_by([_partial(operand, indexes) for operand in operands], decisive=True)
        case ast.BoolOp(op=ast.And(), values=operands) | ast.Call(func=ast.Name(id="all"), args=operands):
            return _settled_by([_partial(operand, indexes) for operand in operands], decisive=False)
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            inner = _partial(operand, indexes)
            return lambda values: None if (value := inner(values)) is None else not value
        case ast.IfExp():
            test, body, other = (_partial(part, indexes) for part in (node.test, node.body, node.orelse))
            return lambda values: (
                None if (is_true := test(values)) is None else (body if is_true else other)(values)
            )
    return _of_good_inputs(node, indexes)


def _settled_by(operands: Sequence[_Partial], *, decisive: bool) -> _Partial:
    def settle(values: Sequence[Value]) -> Value:
        results = [operand(values) for operand in operands]
        if any(result is not None and bool(result) is decisive for result in results):
            return decisive
        return None if None in results else not decisive

    return settle


def _of_good_inputs(node: ast.expr, indexes: dict[str, int]) -> _Partial:
    names = tuple(indexes.keys() & {part.id for part in ast.walk(node) if isinstance(part, ast.Name)})
    function = compile_part(node, names)

    def evaluate(values: Sequence[Value]) -> Value:
        used = [values[indexes[name]] for name in names]
        if function is None or None in used:
            return None
        try:
            result: Value = function(*used)
        except (ArithmeticError, ValueError):  # an undefined operand settles nothing
            return None
        return result

    return evaluate
