"""What everybody sees of a device in a case: behind the expressions, with the tags calculated from others."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from gateway.config.site import Site
from gateway.core.batch import Batch
from gateway.core.errors import Problem
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, NOT_YET_READ, Quality
from gateway.pipeline.flow.virtual import VirtualTags
from gateway.pipeline.flow.virtual_plan import VirtualPlan
from gateway.pipeline.plan.expressions import Expressions, compile_expressions
from gateway.pipeline.plan.virtual import compile_virtual

NEVER_READ = (None, BAD | NOT_YET_READ)
Readings = dict[str, tuple[Value, Quality]]


class Calculated(msgspec.Struct, frozen=True):
    """All that is calculated of a site's tags."""

    layouts: tuple[Layout, ...]
    expressions: Expressions
    plan: VirtualPlan


def calculated(site: Site, layouts: Sequence[Layout]) -> tuple[Calculated, list[Problem]]:
    """`layouts`: of its devices."""
    expressions = compile_expressions(site, layouts)
    plan, problems = compile_virtual(site, layouts)
    return Calculated(tuple(layouts), expressions, plan), [*expressions.problems, *problems]


def seen(by: Calculated, given: Mapping[str, tuple[Value, Quality]]) -> Readings:
    """By tag, of what the driver gives; only what is made of that is in it."""
    virtual = VirtualTags(by.plan, now_ns=0)
    found: Readings = {}
    for layout in by.layouts:
        values, qualities = zip(*[given.get(point.tag, NEVER_READ) for point in layout.points], strict=True)
        batch = Batch(layout=layout, values=values, quality=qualities, received_ns=0)
        if (block := by.expressions.blocks.get(layout)) is not None:
            block.apply(batch)
        for one in (batch, *virtual.after(batch)):
            found |= {point.tag: (value, quality) for point, value, quality, _ in one.rows()}
    return {tag: one for tag, one in found.items() if tag in given or not one[1] & NOT_YET_READ}
