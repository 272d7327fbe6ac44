"""Inverts expressions, to convert the value of a command to the raw value that is written to the device."""

from __future__ import annotations

import ast
from collections.abc import Callable
from fractions import Fraction

from gateway.core.point import Value, ValueType
from gateway.pipeline.translate.expressions.expression import Expression

Linear = tuple[Fraction, Fraction]  # factor and offset
Inverse = Callable[[Value], Value]


def invert(expression: Expression, *, into: ValueType) -> Inverse | None:
    """Return a function that maps a result back to its input, rounded to the nearest value of the type
    `into`.

    Only chains of + - * / with literals, and `not`, have an inverse; return None for others. The function
    raises ArithmeticError if the number overflows a float.
    """
    if expression.names != ("value",):
        return None
    if into is ValueType.BOOL:
        return _inverse_of_bool(expression.tree)
    if into not in {ValueType.INT, ValueType.FLOAT}:
        return _same if isinstance(expression.tree, ast.Name) else None
    line = _linear_form(expression.tree)
    if line is None or not line[0]:
        return None
    factor, offset = line

    def inverse(result: Value) -> Value:
        if not isinstance(result, int | float):
            raise ArithmeticError(f"found {result!r}, expected a number")
        exact = (Fraction(result) - offset) / factor
        return round(exact) if into is ValueType.INT else float(exact)

    return inverse


def _same(result: Value) -> Value:
    return result


def _not(result: Value) -> Value:
    return not result


def _inverse_of_bool(tree: ast.expr) -> Inverse | None:
    is_negated = False
    while isinstance(tree, ast.UnaryOp) and isinstance(tree.op, ast.Not):
        tree, is_negated = tree.operand, not is_negated
    if not isinstance(tree, ast.Name):
        return None
    return _not if is_negated else _same


def _linear_form(tree: ast.expr) -> Linear | None:
    """Return the factor and offset of a linear expression, or None if it is not linear.

    A constant has factor 0.
    """
    match tree:
        case ast.Name():
            return Fraction(1), Fraction(0)
        case ast.Constant():
            is_number = isinstance(tree.value, int | float) and not isinstance(tree.value, bool)
            # Use the decimal notation: 0.1 is exactly a tenth, not the nearest float.
            return (Fraction(0), Fraction(repr(tree.value))) if is_number else None
        case ast.UnaryOp(op=ast.USub()):
            inner = _linear_form(tree.operand)
            return None if inner is None else (-inner[0], -inner[1])
        case ast.UnaryOp(op=ast.UAdd()):
            return _linear_form(tree.operand)
        case ast.Call(func=ast.Name(id="float")):
            return _linear_form(tree.args[0])
        case ast.BinOp():
            left, right = _linear_form(tree.left), _linear_form(tree.right)
            return None if left is None or right is None else _combine(tree.op, left, right)
        case _:
            return None


def _combine(operator: ast.operator, left: Linear, right: Linear) -> Linear | None:
    match operator:
        case ast.Add():
            return left[0] + right[0], left[1] + right[1]
        case ast.Sub():
            return left[0] - right[0], left[1] - right[1]
        case ast.Mult() if not left[0]:
            return right[0] * left[1], right[1] * left[1]
        case ast.Mult() if not right[0]:
            return left[0] * right[1], left[1] * right[1]
        case ast.Div() if not right[0] and right[1]:
            return left[0] / right[1], left[1] / right[1]
        case _:
            return None
