"""Keeps the totals and detectors that the configuration does not use, and returns them to their tags."""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterable

from msgspec.structs import replace

from gateway.pipeline.flow.counters import Count, count_of, saved_value
from gateway.pipeline.flow.virtual_plan import VirtualPlan, VirtualPoint


class KeptCounts:
    """State whose tag is gone, and state that a changed calculation has displaced."""

    def __init__(self) -> None:
        self._ownerless: list[Count] = []
        self._displaced: list[Count] = []
        self._follows: dict[str, tuple[str, ...]] = {}  # `Count.follows` of the running totals

    def to_save(self, running: Iterable[Count]) -> list[Count]:
        """Return all records. Of those with one identity, the running one is the last."""
        follows = self._follows
        return [
            *self._ownerless,
            *self._displaced,
            *(replace(item, follows=follows[item.tag]) if item.tag in follows else item for item in running),
        ]

    def attach(self, plan: VirtualPlan, counts: Iterable[Count]) -> list[Count]:
        """Return the records of a plan's tags, and keep the others. `counts` is as from `to_save`."""
        points = {point.key.identity: point for point in plan.points if point.key and point.is_saved}
        attached: dict[str, Count] = {}
        self._ownerless, self._displaced = [], []
        for count in counts:
            if count.tag not in points:
                if "/" in count.tag:  # other records do not belong to a tag
                    self._ownerless.append(count)
            elif saved_value(points[count.tag], count) is None:
                self._displaced.append(count)
            else:
                attached[count.tag] = count
        self._ownerless = [count for count in self._ownerless if not _merge(count, attached, points)]
        waiting: dict[str, list[str]] = {}
        for count in self._ownerless:
            waiting.setdefault(count.basis, []).append(count.tag)
        self._follows = {}
        for identity, point in points.items():
            assert point.key is not None
            earlier = waiting.get(point.key.basis, [])
            if identity in attached:
                earlier = [other for other in attached[identity].follows if other not in points]
            if earlier:
                self._follows[identity] = tuple(earlier)
        return list(attached.values())

    def identities(self) -> set[str]:
        """Return the identities that have state but no tag."""
        return {count.tag for count in self._ownerless}

    def discard(self, identities: Collection[str]) -> None:
        """Delete state that has no tag."""
        self._ownerless = [count for count in self._ownerless if count.tag not in identities]

    def discard_displaced(self) -> None:
        """Delete the state of earlier calculations, once no rollback can need it."""
        self._displaced = []


def _merge(interim: Count, attached: dict[str, Count], points: dict[str, VirtualPoint]) -> bool:
    """Add what was counted under another identity to a sum that has returned. Return whether it was."""
    identity = next((identity for identity in interim.follows if identity in attached), None)
    if identity is None:
        return False
    point, count = points[identity], attached[identity]
    before, since, start = saved_value(point, count), saved_value(point, interim), point.start
    if not (isinstance(before, int | float) and isinstance(since, int | float)):
        return False
    if not isinstance(start, int | float) or not _is_sum(point.shown.expression.tree):
        return False
    attached[identity] = replace(count_of(point, before + since - start), follows=count.follows)
    return True


def _is_sum(node: ast.AST) -> bool:
    """Return whether an expression is `prev` plus an amount that does not depend on `prev`."""
    if isinstance(node, ast.IfExp):
        return not _uses_prev(node.test) and _is_sum(node.body) and _is_sum(node.orelse)
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add | ast.Sub):
        if not _uses_prev(node.right):
            return _is_sum(node.left)
        return isinstance(node.op, ast.Add) and not _uses_prev(node.left) and _is_sum(node.right)
    return isinstance(node, ast.Name) and node.id == "prev"


def _uses_prev(node: ast.AST) -> bool:
    return any(isinstance(part, ast.Name) and part.id == "prev" for part in ast.walk(node))
