"""Several sensors of one thing: the middle of their values, or what most of them say.

One that fails costs the certainty, not the value. This is for information, and no safety function.
"""

from __future__ import annotations

import ast
from collections.abc import Sequence
from typing import Any, Final, Literal, TypeAlias

import msgspec

from gateway.core.point import Value
from gateway.core.quality import BAD, DISAGREE, UNCERTAIN, Quality, worst
from gateway.pipeline.translate.expression import Expression, middle

Way: TypeAlias = Literal["median", "vote"]
_WAYS: Final[dict[str, Way]] = {"median": "median", "vote": "vote"}


class RedundancyRule(msgspec.Struct, frozen=True):
    """How several sensors become one value."""

    way: Way
    tolerance: float | None = None  # by how much they may differ

    def result(self, values: Sequence[Value], qualities: Sequence[Quality]) -> tuple[Value, Quality]:
        """Of those that are not bad, if they are more than half; then with the reasons of the others."""
        reasons: Quality = 0
        for one in qualities:
            reasons = worst(reasons, one)
        known: list[Any] = [value for value, one in zip(values, qualities, strict=True) if not one & BAD]
        if 2 * len(known) <= len(values):
            return None, worst(reasons, BAD)
        if reasons & BAD:
            reasons = reasons & ~BAD | UNCERTAIN
        if self.way == "vote":
            return self._vote(known, len(values), reasons)
        if self.tolerance is not None and max(known) - min(known) > self.tolerance:
            reasons = worst(reasons, UNCERTAIN | DISAGREE)
        return middle(*known), reasons

    def _vote(self, known: Sequence[bool], count: int, reasons: Quality) -> tuple[Value, Quality]:
        yes = sum(known)
        if 2 * yes > count:
            return True, reasons
        if 2 * (yes + count - len(known)) <= count:  # whatever the others would say
            return False, reasons
        return None, worst(reasons, BAD | DISAGREE)


def redundant(expression: Expression, tolerance: float | None) -> RedundancyRule | None:
    """What an expression is that has nothing but `median(…)` or `vote(…)` of tags; None for others."""
    tree = expression.tree
    if not isinstance(tree, ast.Call) or not isinstance(tree.func, ast.Name):
        return None
    way = _WAYS.get(tree.func.id)
    if way is None or not all(isinstance(one, ast.Name) for one in tree.args):
        return None
    return RedundancyRule(way, tolerance)
