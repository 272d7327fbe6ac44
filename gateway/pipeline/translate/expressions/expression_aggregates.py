"""Separates the aggregates of many tags from the rest of an expression, to keep them as tallies."""

from __future__ import annotations

import ast
import copy
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from gateway.pipeline.translate.expressions.expression_quality import QualityRule, argument_list

TALLIED_MIN: Final = 16  # fewer tags are aggregated faster from scratch
_TALLIED: Final = frozenset({"sum", "mean", "min", "max", "any", "all", "count", "vote"})


class Aggregate(msgspec.Struct, frozen=True):
    """A call such as `sum(usable(…))` whose arguments are all tags."""

    function: str
    selection: str  # "usable", "good" or nothing
    inputs: tuple[int, ...]  # indexes into the names of the expression


class ReducedExpression(msgspec.Struct, frozen=True):
    """An expression whose inputs are the results of `aggregates`, followed by the inputs `others`."""

    aggregates: tuple[Aggregate, ...]
    others: tuple[int, ...]
    rule: QualityRule
    tests_quality: bool  # otherwise any bad input makes it bad, even one that a condition skips
    tree: ast.expr
    names: tuple[str, ...]  # of its inputs in `tree`


def reduce_aggregates(
    tree: ast.expr,
    names: Sequence[str],
    whole: QualityRule | None,
    compile_rule: Callable[[ast.expr, Sequence[str]], QualityRule],
) -> ReducedExpression | None:
    """Return the reduced form of a validated tree, if it has large aggregates. `whole` is its own rule."""
    if len(names) < TALLIED_MIN:
        return None
    # A failed test marks a result that skips an operand, so `good` must stay visible beside operands.
    only_tests = whole is not None and not whole.operands
    reducer = _Reducer(names, reduces_tests=only_tests)
    reduced = reducer.visit(copy.deepcopy(tree))
    if not reducer.aggregates:
        return None
    left = {node.id for node in ast.walk(reduced) if isinstance(node, ast.Name)}
    others = tuple([index for index, name in enumerate(names) if name in left])
    inputs = (*reducer.aggregates, *(names[index] for index in others))
    rule = compile_rule(reduced, inputs)
    if only_tests:
        rule = msgspec.structs.replace(rule, operands=frozenset())
    return ReducedExpression(
        tuple(reducer.aggregates.values()), others, rule, whole is not None, reduced, inputs
    )


class _Reducer(ast.NodeTransformer):
    """Replaces each large aggregate with a new name."""

    def __init__(self, names: Sequence[str], *, reduces_tests: bool) -> None:
        self._indexes: Final = {name: index for index, name in enumerate(names)}
        self._reduces_tests: Final = reduces_tests
        self.aggregates: Final[dict[str, Aggregate]] = {}

    def visit_Call(self, node: ast.Call) -> ast.AST:
        assert isinstance(node.func, ast.Name)
        selection, arguments = argument_list(node) or ("", node.args)
        inputs = {self._indexes[argument.id] for argument in arguments if isinstance(argument, ast.Name)}
        is_large = node.func.id in _TALLIED and len(arguments) == len(inputs) >= TALLIED_MIN
        if not is_large or (selection == "good" and not self._reduces_tests):
            return self.generic_visit(node)
        name = f"_aggregate_{len(self.aggregates)}"
        self.aggregates[name] = Aggregate(node.func.id, selection, tuple(inputs))
        return ast.copy_location(ast.Name(name, ast.Load()), node)
