"""Combines redundant sensors by median or majority vote.

A failed sensor makes the result uncertain, but does not remove it. This is informational and not a safety
function.
"""

from __future__ import annotations

import ast
from collections.abc import Sequence
from typing import Any, Final, Literal, TypeAlias

import msgspec

from gateway.core.point import Value
from gateway.core.quality import BAD, DISAGREE, UNCERTAIN, Quality, worst
from gateway.pipeline.translate.expressions.expression import Expression, median

RedundancyMethod: TypeAlias = Literal["median", "vote"]
_METHODS: Final[dict[str, RedundancyMethod]] = {"median": "median", "vote": "vote"}


class RedundancyRule(msgspec.Struct, frozen=True):
    """The rule that combines redundant sensors into one value."""

    way: RedundancyMethod
    tolerance: float | None = None  # largest allowed difference between the sensors

    def result(self, values: Sequence[Value], qualities: Sequence[Quality]) -> tuple[Value, Quality]:
        """Combine the values that are not bad. The result is bad unless they are a majority.

        The result's quality includes the reason flags of all inputs.
        """
        reasons: Quality = 0
        for quality in qualities:
            reasons = worst(reasons, quality)
        usable: list[Any] = [
            value for value, quality in zip(values, qualities, strict=True) if not quality & BAD
        ]
        if 2 * len(usable) <= len(values):
            return None, worst(reasons, BAD)
        if reasons & BAD:
            reasons = reasons & ~BAD | UNCERTAIN
        if self.way == "vote":
            return self._vote(usable, len(values), reasons)
        if self.tolerance is not None and max(usable) - min(usable) > self.tolerance:
            reasons = worst(reasons, UNCERTAIN | DISAGREE)
        return median(*usable), reasons

    def _vote(self, usable: Sequence[bool], count: int, reasons: Quality) -> tuple[Value, Quality]:
        yes = sum(usable)
        if 2 * yes > count:
            return True, reasons
        if 2 * (yes + count - len(usable)) <= count:  # no majority, even if all failed sensors voted true
            return False, reasons
        return None, worst(reasons, BAD | DISAGREE)


def redundancy_rule(expression: Expression, tolerance: float | None) -> RedundancyRule | None:
    """Return the rule for an expression that is only `median(…)` or `vote(…)` of tags, otherwise None."""
    tree = expression.tree
    if not isinstance(tree, ast.Call) or not isinstance(tree.func, ast.Name):
        return None
    method = _METHODS.get(tree.func.id)
    if method is None or not all(isinstance(argument, ast.Name) for argument in tree.args):
        return None
    return RedundancyRule(method, tolerance)
