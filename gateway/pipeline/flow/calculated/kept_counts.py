"""Keeps the totals and detectors that the configuration does not use, and returns them to their tags."""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterable
from typing import Final

from msgspec.structs import replace

from gateway.core.identity import as_written
from gateway.pipeline.flow.calculated.counters import Count, count_of, saved_value
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan, VirtualPoint

_UNDO_STEPS: Final = 3  # earlier calculations of a tag whose totals are kept


class KeptCounts:
    """State whose tag is gone, and state that a changed calculation has displaced."""

    def __init__(self) -> None:
        self._ownerless: list[Count] = []
        self._displaced: list[Count] = []
        self._merged: list[Count] = []  # part of another total now, but a rollback may return to them
        self._follows: dict[str, tuple[str, ...]] = {}  # `Count.follows` of the running totals
        self._merged_parts: dict[str, Count] = {}  # their `Count.merged`

    def to_save(self, running: Iterable[Count]) -> list[Count]:
        """Return all records. Of those with one identity, the running one is the last."""
        follows, parts = self._follows, self._merged_parts
        return [
            *self._ownerless,
            *self._merged,
            *self._displaced,
            *(
                replace(item, follows=follows[item.tag], merged=parts.get(item.tag))
                if item.tag in follows
                else item
                for item in running
            ),
        ]

    def attach(self, plan: VirtualPlan, counts: Iterable[Count]) -> list[Count]:
        """Return the records of a plan's tags, and keep the others. `counts` is as from `to_save`."""
        points = {point.key.identity: point for point in plan.points if point.key and point.is_saved}
        attached: dict[str, Count] = {}
        self._ownerless, self._displaced, merged = [], [], []
        for count in counts:
            if count.merged is not None and count.merged.value == count.value:
                key = points[count.tag].key if count.tag in points else None
                if key is None or key.basis != count.basis:
                    merged.append(count)
                    continue
            if count.tag not in points:
                if "/" in count.tag:  # other records do not belong to a tag
                    self._ownerless.append(replace(count, readings=()))  # it counts nothing meanwhile
            elif saved_value(points[count.tag], count) is None:
                self._displaced.append(replace(count, readings=()))
            elif (
                (earlier_count := attached.get(count.tag))
                and count.of != earlier_count.of
                and earlier_count.of == as_written(count.of)
            ):
                # an input had a provisional identity, and has turned out to be the same signal
                attached[count.tag] = add_interim(points[count.tag], earlier_count, count) or count
            else:
                attached[count.tag] = count
        interims, self._ownerless = self._ownerless, []
        for count in interims:
            if _merge(count, attached, points):
                merged.append(replace(count, merged=replace(count, follows=(), merged=None)))
            else:
                self._ownerless.append(count)
        known = attached.keys() | self.identities() if merged else set()
        self._merged = [
            count for count in merged if count.tag not in points and known.intersection(count.follows)
        ]
        self._merged_parts = {
            tag: count.merged for tag, count in attached.items() if count.merged is not None
        }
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
        """Delete the state of earlier calculations, except the last totals: an edit may be undone by hand."""
        by_tag: dict[str, list[Count]] = {}
        for count in self._displaced:
            if not isinstance(count.value, bool | str):
                by_tag.setdefault(count.tag, []).append(count)
        self._displaced = [count for counts in by_tag.values() for count in counts[-_UNDO_STEPS:]]


def _merge(interim: Count, attached: dict[str, Count], points: dict[str, VirtualPoint]) -> bool:
    """Add what was counted under another identity to a sum that has returned. Return whether it was."""
    identity = as_written(interim.tag)
    key = points[identity].key if identity in attached else None
    if key is None or key.basis != interim.basis:
        identity = next((identity for identity in interim.follows if identity in attached), "")
    if not identity or _has_moved(interim, points[identity], points.values()):
        return False
    total = add_interim(points[identity], attached[identity], interim)
    if total is not None:
        attached[identity] = total
    return total is not None


def add_interim(point: VirtualPoint, count: Count, interim: Count) -> Count | None:
    """Return a total with what `interim` has counted, or None if the two cannot be added."""
    before, since, start = saved_value(point, count), saved_value(point, interim), point.start
    if (added := saved_value(point, interim.merged)) is not None:
        start = added
    if not (isinstance(before, int | float) and isinstance(since, int | float)):
        return None
    if not isinstance(start, int | float) or not is_sum(point.shown.expression.tree):
        return None
    total, is_partial = count_of(point, before + since - start), count.is_partial or interim.is_partial
    return replace(total, follows=count.follows, merged=count.merged, is_partial=is_partial)


def _has_moved(interim: Count, point: VirtualPoint, points: Iterable[VirtualPoint]) -> bool:
    """Return whether a total was counted from inputs that another tag reads now, and `point` does not."""
    if point.key is None or point.key.basis == interim.basis:
        return False
    return any(other.key is not None and other.key.basis == interim.basis for other in points)


def is_sum(node: ast.AST) -> bool:
    """Return whether an expression is `prev` plus an amount that does not depend on `prev`."""
    if isinstance(node, ast.IfExp):
        return not _uses_prev(node.test) and is_sum(node.body) and is_sum(node.orelse)
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add | ast.Sub):
        if not _uses_prev(node.right):
            return is_sum(node.left)
        return isinstance(node.op, ast.Add) and not _uses_prev(node.left) and is_sum(node.right)
    return isinstance(node, ast.Name) and node.id == "prev"


def _uses_prev(node: ast.AST) -> bool:
    return any(isinstance(part, ast.Name) and part.id == "prev" for part in ast.walk(node))
