"""Where a value goes besides messages: over bridges to other devices, to shadows, and to servers."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.config.calculated import CalculatedTag, TallyTag
from gateway.core.point import Point, Value
from gateway.core.quality import Quality
from gateway.core.way import Step
from gateway.pipeline.plan.bridges import routes_of
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.planners import Planners
from gateway.pipeline.plan.words import shown


def onward(compiled: Compiled, point: Point, value: Value, quality: Quality) -> Iterator[Step]:
    """A step for each tag that is written, and for each place on a server."""
    site = compiled.site
    for rule in site.bridge:
        for one in rule.points:
            if _origin(compiled, one.source) != point.name:
                continue
            how, made, judged = _made(compiled, one.source, value, quality)
            for route in routes_of(rule, one):
                wanted = route.wanted(made, judged)
                is_held = wanted is None and not route.shows_quality
                name = f"→ {route.target.name}{how if not route.shows_quality else ': the quality'}"
                yield Step(name="bridge", how=f"{name}: held back" if is_held else name, value=shown(wanted))
    for name, texts in Planners(site).columns().items():
        if point.name in texts:
            yield Step(name=name, how=texts[point.name], value=shown(value))
    places: dict[str, tuple[str, Value]] = {}  # where entries name one place, that with an `expr` holds
    for exposure in site.expose:
        for exposed in exposure.points:
            if _origin(compiled, exposed.point) == point.name:
                how, made, _judged = _made(compiled, exposed.point, value, quality)
                place = f"{exposure.link}/{exposed.model.place(point.name)}"
                if how or place not in places:
                    places[place] = (how, made)
    for place, (how, made) in places.items():
        yield Step(name="server", how=f"{place}{how}", value=shown(made))


def _origin(compiled: Compiled, point: Point) -> str:
    """The tag that a point shows, or is made from."""
    name = point.name
    while True:
        device, _, tag = name.partition("/")
        model = compiled.site.devices[device].tags[tag].model
        if not isinstance(model, CalculatedTag | TallyTag):
            return name
        name = model.source


def _made(compiled: Compiled, point: Point, value: Value, quality: Quality) -> tuple[str, Value, Quality]:
    """By which expression, and what comes out; no value where it needs more than this one."""
    model = compiled.site.devices[point.device].tags[point.tag].model
    if isinstance(model, TallyTag):
        return ", since it was cleared (needs more than this value)", None, quality
    if not isinstance(model, CalculatedTag):
        return "", value, quality
    how = f", {model.expr}"
    made = next(one for one in compiled.virtual.points if one.shown.point.name == point.name)
    if value is None:
        return how, None, quality
    if made.remembers or len(made.inputs) > 1:
        return f"{how} (needs more than this value)", None, quality
    return how, *made.shown.judged((value,), quality)
