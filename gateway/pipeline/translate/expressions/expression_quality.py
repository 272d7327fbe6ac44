"""The functions that depend on the quality of tags: `good`, `fallback` and `usable`.

An expression that calls one of them reads its inputs through an `Evaluation`, and only when it needs them.
"""

from __future__ import annotations

import ast
import math
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.expression_tokens import AGGREGATES
from gateway.core.point import Value
from gateway.core.quality import BAD, GOOD, INVALID, OVERFLOW, REPLACED, Quality, is_good, worst

QUALITY_FUNCTIONS: Final = ("good", "fallback", "usable")
EVALUATION: Final = "_evaluation"  # the only parameter of a rewritten expression

Operand: TypeAlias = Callable[[], Any]


class _BadInputError(Exception):
    """An expression needs a value that is bad."""

    def __init__(self, quality: Quality) -> None:
        self.quality = quality


class Evaluation:
    """One evaluation of an expression. It collects the quality of the inputs that reach the result."""

    __slots__ = ("_qualities", "_quality", "_values", "has_failed_test", "used")

    def __init__(self, values: Sequence[Value], qualities: Sequence[Quality]) -> None:
        self._values, self._qualities = values, qualities
        self._quality = GOOD
        self.has_failed_test = False
        self.used: set[int] = set()  # the inputs that were read outside `good`

    def attempt(self, operand: Operand) -> tuple[Value, Quality]:
        """Return the value and quality of a subexpression, without an effect on the result's quality."""
        outer, self._quality = self._quality, GOOD
        try:
            value = operand()
        except _BadInputError as error:
            return None, error.quality
        except (ArithmeticError, ValueError) as error:
            return None, BAD | (OVERFLOW if isinstance(error, OverflowError) else INVALID)
        finally:
            quality, self._quality = self._quality, outer
        if isinstance(value, float) and not math.isfinite(value):
            return None, BAD | (INVALID if math.isnan(value) else OVERFLOW)
        return value, quality

    def read(self, index: int) -> Value:
        """Return the value of an input."""
        self.used.add(index)
        self._include(self._qualities[index])
        return self._values[index]

    def good(self, operand: Operand) -> bool:
        """Return whether a subexpression is good."""
        used, self.used = self.used, set()
        passes = is_good(self.attempt(operand)[1])
        self.used = used
        self.has_failed_test |= not passes
        return passes

    def fallback(self, operand: Operand, replacement: Operand) -> Value:
        """Return a subexpression, or the replacement if it is bad."""
        value, quality = self.attempt(operand)
        if quality & BAD:
            value, quality = replacement(), REPLACED
        self._include(quality)
        return value

    def usable(self, aggregate: Callable[..., Value], *operands: Operand) -> Value:
        """Return the aggregate of the subexpressions that are not bad."""
        values, reasons = list[Value](), BAD
        for value, quality in map(self.attempt, operands):
            if quality & BAD:
                reasons |= quality
            else:
                values.append(value)
                self._include(quality)
        if len(values) < len(operands):
            self._include(REPLACED if values else reasons)
        takes_list = aggregate in {min, max}
        return aggregate(values) if takes_list else aggregate(*values)

    def _include(self, quality: Quality) -> None:
        if quality & BAD:
            raise _BadInputError(quality)
        if quality:
            self._quality = worst(self._quality, quality)


class QualityRule(msgspec.Struct, frozen=True):
    """A compiled expression that can have a result although inputs are bad."""

    function: Callable[[Evaluation], Value]
    operands: frozenset[int]  # the inputs that occur outside `good`

    def result(self, values: Sequence[Value], qualities: Sequence[Quality]) -> tuple[Value, Quality]:
        """Return the value and quality for these inputs."""
        evaluation = Evaluation(values, qualities)
        value, quality = evaluation.attempt(lambda: self.function(evaluation))
        if evaluation.has_failed_test and not quality & BAD and self.operands - evaluation.used:
            quality = worst(quality, REPLACED)  # as in `a if good(a) else 0`
        return value, quality

    def call(self, *values: Value) -> Value:
        """Return the value for good inputs. Raises `ValueError` if it is undefined."""
        value, quality = self.result(values, (GOOD,) * len(values))
        if quality & BAD:
            raise ValueError("the expression has no value")
        return value


def argument_list(node: ast.Call) -> tuple[str, list[ast.expr]] | None:
    """Return the inner function and its arguments for calls like `sum(usable(…))` and `any(good(…))`."""
    match node:
        case ast.Call(
            func=ast.Name(id=outer),
            args=[ast.Call(func=ast.Name(id="good" | "usable" as inner), args=[_, *_] as args, keywords=[])],
        ) if outer in AGGREGATES:
            return inner, list(args)
    return None


class EvaluationCalls(ast.NodeTransformer):
    """Replaces the inputs and quality functions in a validated tree with calls of an `Evaluation`."""

    def __init__(self, inputs: Sequence[str]) -> None:
        self._indexes: Final = {name: index for index, name in enumerate(inputs)}
        self.operands: set[int] = set()  # as in `QualityRule`

    def visit_Name(self, node: ast.Name) -> ast.expr:
        """Return the call that reads an input."""
        if node.id not in self._indexes:
            return node
        self.operands.add(self._indexes[node.id])
        return _method_call("read", ast.Constant(self._indexes[node.id]))

    def visit_Call(self, node: ast.Call) -> ast.AST:
        """Return a call in which the arguments of quality functions are deferred."""
        assert isinstance(node.func, ast.Name)
        if (listed := argument_list(node)) is not None:
            if listed[0] == "usable":
                return _method_call("usable", node.func, *map(self._defer, listed[1]))
            return ast.Call(node.func, [self._test(argument) for argument in listed[1]], [])
        if node.func.id == "good":
            return self._test(node.args[0])
        if node.func.id == "fallback":
            return _method_call("fallback", *map(self._defer, node.args))
        return self.generic_visit(node)

    def _test(self, node: ast.expr) -> ast.expr:
        operands, self.operands = self.operands, set()
        call = _method_call("good", self._defer(node))
        self.operands = operands
        return call

    def _defer(self, node: ast.expr) -> ast.expr:
        arguments = ast.arguments(posonlyargs=[], args=[], kwonlyargs=[], kw_defaults=[], defaults=[])
        return ast.Lambda(arguments, self.visit(node))


class WithoutReplacements(ast.NodeTransformer):
    """Reduces a validated tree to its form for good inputs, in which plans look for sums of meters."""

    def visit_Call(self, node: ast.Call) -> ast.expr:
        """Return the call without `usable`, or the first argument of `fallback`."""
        self.generic_visit(node)
        if (listed := argument_list(node)) is not None and listed[0] == "usable":
            node.args = listed[1]
        return node.args[0] if isinstance(node.func, ast.Name) and node.func.id == "fallback" else node


def _method_call(name: str, *arguments: ast.expr) -> ast.Call:
    return ast.Call(ast.Attribute(ast.Name(EVALUATION, ast.Load()), name, ast.Load()), list(arguments), [])
