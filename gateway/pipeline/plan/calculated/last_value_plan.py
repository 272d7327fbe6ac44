"""Selects the points that keep their last values, and defines when a new configuration discards one."""

from __future__ import annotations

from collections.abc import Hashable
from functools import cache

from gateway.config.models import EventServerLink
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.served_tables import source_tag
from gateway.config.site import Site
from gateway.core.point import INTERNAL_PREFIX, Layout
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.streams.last_values import LastValuePlan, ServedExpression
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.calculated.input_origins import InputOrigins
from gateway.pipeline.plan.subscriptions import SERVER_PREFIX


def plan_last_values(site: Site, virtual: VirtualPlan, image: Image) -> LastValuePlan:
    """Return the plan for the points of all servers that queue events."""
    columns: dict[Layout, set[int]] = {}
    sources: dict[str, str] = {}  # the configured tag behind each internal point
    servers = [name for name, link in site.links.items() if isinstance(link.model, EventServerLink)]
    for exposed in (point for name in servers for rule in site.exposed_on(name) for point in rule.points):
        if (location := image.place(exposed.device, exposed.declared.tag)) is not None:
            columns.setdefault(location[0], set()).add(location[1])
            if exposed.device.startswith(INTERNAL_PREFIX):
                sources[exposed.point.name] = source_tag(site, exposed)
    points = FieldPoints(site)
    origins = InputOrigins(points)

    @cache
    def key(layout: Layout, column: int) -> Hashable:
        point = layout.points[column]
        return points.identity(point.name), point.type, origins.of(sources.get(point.name, point.name))

    return LastValuePlan(
        columns={layout: frozenset(served) for layout, served in columns.items()},
        expressions=_expressions(virtual, sources, image) if sources else {},
        stream_prefix=SERVER_PREFIX,
        key=key,
    )


def _expressions(
    virtual: VirtualPlan, sources: dict[str, str], image: Image
) -> dict[Layout, list[ServedExpression]]:
    """Return the exposed expressions that depend on nothing but the value of their tag."""
    expressions: dict[Layout, list[ServedExpression]] = {}
    for calculated in virtual.points:
        point = calculated.shown.point
        if calculated.shown.expression.quality_rule is not None:
            continue
        if calculated.is_stateful or [item.tag for item in calculated.inputs] != [sources.get(point.name)]:
            continue
        device, _, tag = sources[point.name].partition("/")
        source, result = image.place(device, tag), image.place(point.device, point.tag)
        if source is not None and result is not None:
            expressions.setdefault(source[0], []).append(
                ServedExpression(source[1], *result, calculated.shown)
            )
    return expressions
