"""Determines in which direction a gap in the data moves a window's result, and what is calculated from it."""

from __future__ import annotations

import ast
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from gateway.core.aggregates.time_spans import GapEffect
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan, VirtualPoint
from gateway.pipeline.plan.calculated.linear_terms import input_name, linear_terms
from gateway.pipeline.windows.plan import WindowPlan

_LOWERED: Final = frozenset({"count", "delta", "hours", "starts", "stuck", "sum", "total"})
_SELECTING: Final = frozenset({"mean", "min", "max", "first", "last", "percentile"})


class GapEffects:
    """The `GapEffect` of each tag of a site."""

    def __init__(self, virtual: VirtualPlan, windows: WindowPlan) -> None:
        self._points: Final = {point.shown.point.name: point for point in virtual.points}
        self._groups: Final = {
            (group.layout.device, tag): (group, column)
            for group in windows.groups
            for tag, column in group.layout.index.items()
        }
        self._known: Final[dict[str, GapEffect]] = {}
        for name in self._points:  # in dependency order, which keeps the recursion shallow
            self.of(name)

    def of(self, name: str) -> GapEffect:
        """Return the effect of a gap on a tag."""
        if name not in self._known:
            point = self._points.get(name)
            self._known[name] = (
                self._of_window(name) if point is None else self._of_node(point.shown.expression.tree, point)
            )
        return self._known[name]

    def _of_window(self, name: str) -> GapEffect:
        device, _, tag_name = name.partition("/")
        if (device, tag_name) not in self._groups:
            return GapEffect.NONE
        group, column = self._groups[device, tag_name]
        tag = group.tags[column]
        if tag.function in _LOWERED and not tag.may_fall:
            return GapEffect.LOWERS
        if tag.function in _SELECTING and group.sources[tag.source].is_of_spans:
            return self.of(group.input_of(column).name)
        return GapEffect.EITHER

    def _of_node(self, node: ast.expr, point: VirtualPoint) -> GapEffect:
        effects = [(self._of_term(term, point), weight) for term, weight in linear_terms(node)]
        return _combined(effect if weight > 0 else effect.opposite for effect, weight in effects)

    def _of_term(self, node: ast.expr, point: VirtualPoint) -> GapEffect:
        if (name := input_name(node, point)) is not None:
            return self.of(name)
        effects = [
            self._of_node(child, point) for child in ast.iter_child_nodes(node) if isinstance(child, ast.expr)
        ]
        match node:
            case ast.UnaryOp(op=ast.Not()):
                return effects[0].opposite
            case ast.Compare(ops=[ast.Gt() | ast.GtE()]):
                return effects[0] | effects[1].opposite
            case (
                ast.Compare(ops=[ast.Lt() | ast.LtE()])
                | ast.Compare(ops=[ast.Eq()], comparators=[ast.Constant(value=0)])
            ):
                return effects[0].opposite | effects[1]
            case ast.BoolOp() | ast.Call(func=ast.Name(id="any" | "all" | "vote")):
                return _combined(effect for effect in effects if effect is not GapEffect.EITHER) or _combined(
                    effects
                )
            case ast.Call(func=ast.Name(id="min" | "max" | "median" | "count")):
                return _combined(effects)
        return GapEffect.EITHER if any(effects) else GapEffect.NONE


def with_lowered_inputs(virtual: VirtualPlan, windows: WindowPlan) -> VirtualPlan:
    """Return the plan with `VirtualPoint.lowered`."""
    if not any("prev" in point.names for point in virtual.points):
        return virtual
    effect_of, points = GapEffects(virtual, windows).of, list(virtual.points)
    for number, point in enumerate(points):
        # A gap lowers both readings of a difference.
        is_of_amounts = "prev" in point.names and not point.needs_previous_sample
        inputs = enumerate(point.inputs if is_of_amounts else ())
        if lowered := tuple([at for at, source in inputs if effect_of(source.tag) is GapEffect.LOWERS]):
            points[number] = replace(point, lowered=lowered)
    return replace(virtual, points=tuple(points))


def _combined(effects: Iterable[GapEffect]) -> GapEffect:
    combined = GapEffect.NONE
    for effect in effects:
        combined |= effect
    return combined
