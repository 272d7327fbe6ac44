"""Computes a device's final tag values in a test case, after expressions and calculated tags."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from gateway.config.site import Site
from gateway.core.batch import Batch
from gateway.core.errors import Problem
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, NOT_YET_READ, Quality
from gateway.pipeline.flow.calculated.engine import Calculator
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.plan.calculated.expressions import Expressions, compile_expressions
from gateway.pipeline.plan.calculated.virtual import compile_virtual

NEVER_READ = (None, BAD | NOT_YET_READ)
Readings = dict[str, tuple[Value, Quality]]


class CompiledCalculations(msgspec.Struct, frozen=True):
    """A site's layouts with their compiled expressions and calculated tags."""

    layouts: tuple[Layout, ...]
    expressions: Expressions
    plan: VirtualPlan


def compile_calculations(site: Site, layouts: Sequence[Layout]) -> tuple[CompiledCalculations, list[Problem]]:
    """Compile the expressions and calculated tags for the device `layouts`. Also return any problems."""
    expressions = compile_expressions(site, layouts)
    plan, problems = compile_virtual(site, layouts)
    return CompiledCalculations(tuple(layouts), expressions, plan), [*expressions.problems, *problems]


def final_readings(
    by: CompiledCalculations, driver_readings: Mapping[str, tuple[Value, Quality]]
) -> Readings:
    """Return the final readings by tag, including only tags derived from the driver's readings."""
    virtual = Calculator(by.plan, now_ns=0)
    readings: Readings = {}
    for layout in by.layouts:
        values, qualities = zip(
            *[driver_readings.get(point.tag, NEVER_READ) for point in layout.points], strict=True
        )
        batch = Batch(layout=layout, values=values, quality=qualities, received_ns=0)
        if (block := by.expressions.blocks.get(layout)) is not None:
            block.apply(batch)
        for output in (batch, *virtual.read(batch)):
            readings |= {point.tag: (value, quality) for point, value, quality, _ in output.rows()}
    return {
        tag: reading
        for tag, reading in readings.items()
        if tag in driver_readings or not reading[1] & NOT_YET_READ
    }
