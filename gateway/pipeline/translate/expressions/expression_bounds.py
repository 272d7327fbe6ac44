"""Finds the lowest and highest result of an expression whose inputs are partly unknown.

The bounds are never too narrow. They are too wide if an unknown input occurs twice, as in `a or not a`, or in
an operation that this module does not know to be monotonic.
"""

from __future__ import annotations

import ast
import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import pairwise, product
from typing import Any, Final, TypeAlias

from gateway.pipeline.translate.expressions.expression import FUNCTIONS, Function, compile_part
from gateway.pipeline.translate.expressions.expression_elements import ELEMENT_FUNCTION, element

Bounds: TypeAlias = tuple[Any, Any]
"""The lowest and highest possible value. They are equal for a known one, and false is below true."""
ANY: Final[Bounds] = (-math.inf, math.inf)  # also of an unknown string or array
ANY_BOOL: Final[Bounds] = (False, True)
BoundsFunction: TypeAlias = Callable[[Sequence[Bounds]], Bounds]

_RISING: Final = frozenset({"min", "max", "sum", "mean", "median", "any", "all", "count", "vote"})
_OF_BOOLEANS: Final = frozenset({"any", "all", "count", "vote"})
_MONOTONIC: Final = frozenset({"round", "floor", "ceil", "trunc", "int", "float"})


def compile_bounds(tree: ast.expr, names: Sequence[str]) -> BoundsFunction:
    """Compile a validated tree without quality functions. The function takes the bounds of `names`."""
    return _compile(tree, {name: index for index, name in enumerate(names)})


def _compile(node: ast.expr, indexes: Mapping[str, int]) -> BoundsFunction:
    if isinstance(node, ast.Name):
        index = indexes[node.id]
        return lambda inputs: inputs[index]
    if isinstance(node, ast.Constant):
        known = node.value, node.value
        return lambda _: known
    operation, operands = _operation(node)
    parts = [_compile(operand, indexes) for operand in operands]

    def bounds(inputs: Sequence[Bounds]) -> Bounds:
        try:
            low, high = operation([part(inputs) for part in parts])
        except (ArithmeticError, ValueError):  # an undefined operand settles nothing
            return ANY
        return (low, high) if low == low and high == high else ANY

    return bounds


def _operation(node: ast.expr) -> tuple[BoundsFunction, Sequence[ast.expr]]:
    """Return a node's operands, and the function that combines their bounds."""
    first, second = ast.Name("first", ast.Load()), ast.Name("second", ast.Load())
    match node:
        case ast.BoolOp(op=op, values=operands):
            return _call("any" if isinstance(op, ast.Or) else "all"), operands
        case ast.Call(func=ast.Name(id=name), args=operands):
            return _call(name), operands
        case ast.IfExp():
            return _choice, [node.test, node.body, node.orelse]
        case ast.Compare(ops=[op], comparators=[right]):
            compare = _compiled(ast.Compare(first, [op], [second]), "first", "second")
            rule = _equality if isinstance(op, ast.Eq | ast.NotEq) else _at_corners
            return partial(rule, compare), [node.left, right]
        case ast.Compare():
            pairs = zip(node.ops, pairwise([node.left, *node.comparators]), strict=True)
            return _call("all"), [ast.Compare(left, [op], [right]) for op, (left, right) in pairs]
        case ast.UnaryOp(op=ast.Not()):
            return lambda operands: (operands[0][1] <= 0, operands[0][0] <= 0), [node.operand]
        case ast.UnaryOp():
            rule = _if_known if isinstance(node.op, ast.Invert) else _at_corners
            return partial(rule, _compiled(ast.UnaryOp(node.op, first), "first")), [node.operand]
    assert isinstance(node, ast.BinOp)
    rules = {ast.Add: _at_corners, ast.Sub: _at_corners, ast.Mult: _at_corners, ast.Div: _quotient}
    function = _compiled(ast.BinOp(first, node.op, second), "first", "second")
    return partial(rules.get(type(node.op), _if_known), function), [node.left, node.right]


def _compiled(node: ast.expr, *names: str) -> Function:
    function = compile_part(ast.fix_missing_locations(node), names)
    assert function is not None
    return function


def _call(name: str) -> BoundsFunction:
    function = element if name == ELEMENT_FUNCTION else FUNCTIONS[name][0]
    if name in _OF_BOOLEANS:
        return lambda operands: _rising(function, [*map(_as_bool, operands)])
    if name in _RISING:
        return partial(_rising, function)
    if name in _MONOTONIC:
        return partial(_rising, lambda value, *rest: value if math.isinf(value) else function(value, *rest))
    return _magnitude if name == "abs" else partial(_if_known, function)


def _as_bool(operand: Bounds) -> Bounds:
    return operand[0] > 0, operand[1] > 0


def _if_known(function: Function, operands: Sequence[Bounds]) -> Bounds:
    return _rising(function, operands) if all(low == high for low, high in operands) else ANY


def _rising(function: Function, operands: Sequence[Bounds]) -> Bounds:
    lows, highs = zip(*operands, strict=True)
    return function(*lows), function(*highs)


def _at_corners(function: Function, operands: Sequence[Bounds]) -> Bounds:
    """Return the bounds of a function that is monotonic in each operand. A corner such as 0 * inf is none."""
    results = [result for corner in product(*operands) if (result := function(*corner)) == result]
    return min(results), max(results)


def _quotient(divide: Function, operands: Sequence[Bounds]) -> Bounds:
    return ANY if operands[1][0] <= 0 <= operands[1][1] else _at_corners(divide, operands)


def _magnitude(operands: Sequence[Bounds]) -> Bounds:
    low, high = operands[0]
    return max(low, -high, 0), max(-low, high)


def _equality(compare: Function, operands: Sequence[Bounds]) -> Bounds:
    (low, high), (other_low, other_high) = operands
    is_known = low == high and other_low == other_high
    if is_known or (ANY not in operands and (high < other_low or other_high < low)):
        return (compare(low, other_low),) * 2
    return ANY_BOOL


def _choice(operands: Sequence[Bounds]) -> Bounds:
    (is_sure, is_possible), body, other = _as_bool(operands[0]), operands[1], operands[2]
    if is_sure == is_possible or body == other:
        return body if is_sure else other
    if isinstance(body[0], str) or isinstance(other[0], str):
        return ANY
    return min(body[0], other[0]), max(body[1], other[1])
