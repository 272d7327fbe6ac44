"""The calculated tags of a configuration, compiled: in which order, and what makes each be calculated."""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.calculated import CalculatedTag, MomentTag
from gateway.config.device_tags import tags_with
from gateway.config.site import ScanClass, Site, TagSpec
from gateway.config.virtual import VirtualTag, is_of_each_moment
from gateway.config.zones import zone_of
from gateway.core.clock import NS_PER_S
from gateway.core.errors import Problem
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import INNER, Layout, ValueType
from gateway.pipeline.flow.expressions import TagExpression
from gateway.pipeline.flow.redundant import RedundancyRule, redundant
from gateway.pipeline.flow.virtual_plan import Source, VirtualPlan, VirtualPoint
from gateway.pipeline.translate.expression import DETECTORS, KIND_OF, ExpressionError, Kind
from gateway.pipeline.translate.expression_tags import Calculation, compile_over_tags

if TYPE_CHECKING:  # a site without detectors does not load them
    from gateway.pipeline.flow.detection import Setting

LEARN_NS: Final = 7 * 86_400 * NS_PER_S
CYCLE_SHOWN_MAX: Final = 12  # tags of a cycle that are named


class _Made(msgspec.Struct):
    """One tag on its way to a point."""

    device: str
    spec: TagSpec
    calculation: Calculation


def compile_virtual(
    site: Site, read: Sequence[Layout], *, known: Iterable[Layout] = ()
) -> tuple[VirtualPlan, list[Problem]]:
    """The plan, and each fault with its place. `read` are the layouts of the devices.

    Of the layouts `known` from before, those that say the same go on being used.
    """
    problems: list[Problem] = []
    made = _compiled(site, problems)
    if not made:
        return VirtualPlan(), problems
    order = _ordered(made, problems)
    if problems:
        return VirtualPlan(), problems
    index = LayoutIndex(read)
    layout_of = {i.tag: place[0] for one in made.values() for i in one.calculation.inputs
                 if (place := index.named(i.tag)) is not None}  # fmt: skip
    sources: dict[str, frozenset[Source]] = {}
    points: list[VirtualPoint] = []
    for name in order:
        one = made[name]
        model = one.spec.model
        assert isinstance(model, VirtualTag)
        if model.scan:
            sources[name] = frozenset([model.scan])
        else:
            below = [sources[i.tag] if i.tag in made else {layout_of[i.tag]} for i in one.calculation.inputs]
            sources[name] = frozenset().union(*below)
        points.append(_point(one, model, sources[name], site.time_zone))
    used = {source for one in sources.values() for source in one if isinstance(source, Layout)}
    used |= set(layout_of.values())
    plan = VirtualPlan(
        points=tuple(points),
        layouts=tuple(_layouts(site, sorted(points, key=_place_in(made)), known)),
        read=tuple(layout for layout in read if layout in used),
        every_ns={name: scan.every_ns for name, scan in site.scans.items()},
    )
    return plan, problems


def _compiled(site: Site, problems: list[Problem]) -> dict[str, _Made]:
    specs = [
        (device.name, spec)
        for device in site.devices.values()
        for spec in tags_with(device.tags, is_of_each_moment).values()
    ]
    made: dict[str, _Made] = {}
    if not specs:
        return made
    kinds = {
        spec.point.name: KIND_OF[spec.point.type]
        for device in site.devices.values()
        for spec in device.tags.values()
        if spec.point.type in KIND_OF and not device.name.startswith(INNER)
    }
    for device, spec in specs:
        found = _compile_tag(device, spec, kinds, site, problems)
        if found is not None:
            made[spec.point.name] = _Made(device, spec, found)
    return made


def _compile_tag(
    device: str,
    spec: TagSpec,
    kinds: Mapping[str, Kind],
    site: Site,
    problems: list[Problem],
) -> Calculation | None:
    model, result = spec.model, KIND_OF[spec.point.type]
    assert isinstance(model, VirtualTag)
    assert model.expr is not None

    value = model.source if isinstance(model, CalculatedTag) else ""
    try:
        found = compile_over_tags(
            model.expr,
            device=value.partition("/")[0] or device,
            kinds=kinds,
            result=result,
            tag=value if isinstance(model, MomentTag) else spec.point.name,
            value=value,
        )
    except ExpressionError as error:
        type_ = _type_named(error, device, site)
        expected = error.expected if type_ is None else f"a number, a switch or a text, not {type_.value}"
        problems.append(Problem((*spec.path, "expr"), error.found, expected))
        return None
    objection = _objection(model, found, result, site.scans)
    if objection is not None:
        key, what, expected = objection
        problems.append(Problem((*spec.path, key), what, expected))
        return None
    return found


def _type_named(error: ExpressionError, device: str, site: Site) -> ValueType | None:
    """The type of the tag that an expression names, where there is one that cannot be calculated with."""
    named = re.match("the name '([^']+)'", error.found)
    if named is None:
        return None
    owner, _, tag = (named[1] if "/" in named[1] else f"{device}/{named[1]}").partition("/")
    spec = site.devices[owner].tags.get(tag) if owner in site.devices else None
    return None if spec is None or spec.point.type in KIND_OF else spec.point.type


def _objection(
    model: VirtualTag, found: Calculation, result: Kind, scans: Mapping[str, ScanClass]
) -> tuple[str, str, str] | None:
    """Key, found and expected of what does not go together."""
    kind = found.expression.kind
    if kind is not result and not (kind is Kind.INT and result is Kind.FLOAT):
        return "expr", f"an expression that gives {kind.value}", f"{result.value}, or another result:"
    if not found.inputs and not model.scan:
        return "expr", "an expression without a tag", "a tag in it, or scan: that says when"
    if model.scan and not scans[model.scan].every_ns:
        return "scan", f"{model.scan}, which is continuous", "a scan class with a period"
    sensors = _sensors(found, model)
    if model.tolerance is not None and (sensors is None or sensors.way != "median"):
        return (
            "tolerance",
            "tolerance of another expression",
            "one that is median(…) of tags, and nothing else",
        )
    if model.learn is not None and _detecting(found) in {None, "despike"}:
        return "learn", "learn of another expression", "one that is outlier(…), season(…) or unusual(…)"
    if "prev" in found.names and model.start is None:
        return "expr", "prev without start", "start: beside it, the value to begin with"
    if model.start is not None and "prev" not in found.names:
        return "start", "start without prev in the expression", "prev, or no start"
    if model.start is not None and not _is_of(model.start, result):
        return "start", repr(model.start), result.value
    return None


def _is_of(value: object, kind: Kind) -> bool:
    classes = {Kind.BOOL: (bool,), Kind.INT: (int,), Kind.FLOAT: (int, float), Kind.STRING: (str,)}[kind]
    return isinstance(value, classes) and (kind is Kind.BOOL or not isinstance(value, bool))


def _ordered(made: Mapping[str, _Made], problems: list[Problem]) -> list[str]:
    """Each tag behind those that it needs; a cycle is a fault of the tag in it that is written first."""
    order: list[str] = []
    state: dict[str, bool] = {}  # False: being looked at, True: done
    for first in made:
        path = [first]
        waiting = [iter(_needs(made, first))] if first not in state else []
        state.setdefault(first, False)
        while waiting:
            need = next(waiting[-1], None)
            if need is None:
                waiting.pop()
                state[path[-1]] = True
                order.append(path.pop())
            elif need not in state:
                state[need] = False
                path.append(need)
                waiting.append(iter(_needs(made, need)))
            elif not state[need]:
                problems.append(_cycle(made, path[path.index(need) :]))
    return order


def _needs(made: Mapping[str, _Made], name: str) -> list[str]:
    return [one.tag for one in made[name].calculation.inputs if one.tag in made]


def _cycle(made: Mapping[str, _Made], names: list[str]) -> Problem:
    places = {name: place for place, name in enumerate(made)}
    first = names.index(min(names, key=places.__getitem__))
    around = [*names[first:], *names[:first], names[first]]
    if len(around) > CYCLE_SHOWN_MAX:
        around = [*around[: CYCLE_SHOWN_MAX - 1], "…", around[-1]]
    found = f"a cycle: {' needs '.join(around)}"
    expected = "no tag that needs itself; prev is its own last value"
    return Problem((*made[names[first]].spec.path, "expr"), found, expected)


def _point(one: _Made, model: VirtualTag, sources: frozenset[Source], time_zone: str | None) -> VirtualPoint:
    beyond, point = model.out_of_range, one.spec.point
    shown = TagExpression(point, point.type, one.calculation.expression, beyond.below, beyond.above)
    start = float(model.start) if point.type is ValueType.FLOAT and model.start is not None else model.start
    return VirtualPoint(
        shown=shown,
        names=one.calculation.names,
        inputs=one.calculation.inputs,
        redundant=_sensors(one.calculation, model),
        detector=_detector(one, model, time_zone),
        start=start,
        sources=sources,
    )


def _detector(one: _Made, model: VirtualTag, time_zone: str | None) -> Setting | None:
    function = _detecting(one.calculation)
    if function is None:
        return None
    from gateway.pipeline.flow.detection import Setting  # as above

    learn_s = (model.learn or LEARN_NS) / NS_PER_S
    zone = zone_of(time_zone) if function == "season" else None
    return Setting(function, learn_s, one.spec.point.deadband, zone)


def _detecting(calculation: Calculation) -> str | None:
    """The detector that an expression is."""
    tree = calculation.expression.tree
    name = tree.func.id if isinstance(tree, ast.Call) and isinstance(tree.func, ast.Name) else ""
    return name if name in DETECTORS else None


def _sensors(calculation: Calculation, model: VirtualTag) -> RedundancyRule | None:
    if any(one.is_before for one in calculation.inputs):
        return None
    return redundant(calculation.expression, model.tolerance)


def _layouts(site: Site, points: Iterable[VirtualPoint], known: Iterable[Layout]) -> Iterable[Layout]:
    """One for the tags of a device that are calculated together: each batch is whole and of one time."""
    before = {_said(layout): layout for layout in known}
    groups: dict[tuple[str, frozenset[Source]], list[VirtualPoint]] = {}
    for one in points:
        groups.setdefault((one.shown.point.device, one.sources), []).append(one)
    for (device, sources), members in groups.items():
        layout = Layout(
            device=device,
            scan=_scan(site, sources),
            points=[one.shown.point for one in members],
            attributes=site.devices[device].attributes,
        )
        yield before.get(_said(layout), layout)


def _place_in(made: Mapping[str, _Made]) -> Callable[[VirtualPoint], int]:
    places = {name: place for place, name in enumerate(made)}
    return lambda one: places[one.shown.point.name]


def _scan(site: Site, sources: Iterable[Source]) -> str:
    """The scan class that makes them be calculated most often."""
    names = {source.scan if isinstance(source, Layout) else source for source in sources}
    known = sorted((site.scans[name].every_ns, name) for name in names if name in site.scans)
    return known[0][1] if known else ""


def _said(layout: Layout) -> tuple[object, ...]:
    return (layout.device, layout.scan, layout.points, tuple(layout.attributes.items()))
