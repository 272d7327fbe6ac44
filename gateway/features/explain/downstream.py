"""Traces where a value goes besides messages: over bridges to other devices, to shadows, and to servers."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.config.calculated import CalculatedTag, ResettableCounterTag
from gateway.core.explain_steps import Step
from gateway.core.point import Point, Value
from gateway.core.quality import Quality
from gateway.pipeline.plan.bridges import routes_of
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.descriptions import display_value
from gateway.pipeline.plan.planners import Planners


def downstream_steps(compiled: Compiled, point: Point, value: Value, quality: Quality) -> Iterator[Step]:
    """Yield a step for each tag that the value is written to, and for each server address that exposes it."""
    site = compiled.site
    for rule in site.bridge:
        for bridged in rule.points:
            if _origin(compiled, bridged.source) != point.name:
                continue
            description, derived, derived_quality = _derive(compiled, bridged.source, value, quality)
            for route in routes_of(rule, bridged):
                target_value = route.target_value(derived, derived_quality)
                is_held = target_value is None and not route.shows_quality
                name = f"→ {route.target.name}{description if not route.shows_quality else ': the quality'}"
                yield Step(
                    name="bridge",
                    how=f"{name}: not written" if is_held else name,
                    value=display_value(target_value),
                )
    for name, texts in Planners(site).columns().items():
        if point.name in texts:
            yield Step(name=name, how=texts[point.name], value=display_value(value))
    # if several entries share an address, the one with an `expr` wins
    addresses: dict[str, tuple[str, Value]] = {}
    for exposure in site.expose:
        for exposed in exposure.points:
            if _origin(compiled, exposed.point) == point.name:
                description, derived, _quality = _derive(compiled, exposed.point, value, quality)
                address = f"{exposure.link}/{exposed.model.place(point.name)}"
                if description or address not in addresses:
                    addresses[address] = (description, derived)
    for address, (description, derived) in addresses.items():
        yield Step(name="server", how=f"{address}{description}", value=display_value(derived))


def _origin(compiled: Compiled, point: Point) -> str:
    """Return the name of the source tag that a point is derived from, or its own name."""
    name = point.name
    while True:
        device, _, tag = name.partition("/")
        model = compiled.site.devices[device].tags[tag].model
        if not isinstance(model, CalculatedTag | ResettableCounterTag):
            return name
        name = model.source


def _derive(compiled: Compiled, point: Point, value: Value, quality: Quality) -> tuple[str, Value, Quality]:
    """Return (description of the expression, value, quality) for a derived point.

    The value is None if it depends on more than this one input.
    """
    model = compiled.site.devices[point.device].tags[point.tag].model
    if isinstance(model, ResettableCounterTag):
        return ", since the last reset (needs more than this value)", None, quality
    if not isinstance(model, CalculatedTag):
        return "", value, quality
    description = f", {model.expr}"
    virtual = next(
        candidate for candidate in compiled.virtual.points if candidate.shown.point.name == point.name
    )
    if value is None:
        return description, None, quality
    if virtual.is_stateful or len(virtual.inputs) > 1:
        return f"{description} (needs more than this value)", None, quality
    return description, *virtual.shown.evaluate((value,), quality)
