"""Compiles calculated tags: their evaluation order and what triggers each calculation."""

from __future__ import annotations

import ast
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.keys.window_keys import parse_call
from gateway.config.keys.zones import load_zone
from gateway.config.resolve.calculated import CalculatedTag, InstantaneousTag
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.site import ScanClass, Site, TagSpec
from gateway.config.tags.device_tags import filter_tags, per_template
from gateway.config.tags.virtual import VirtualTag, is_calculated, is_instantaneous
from gateway.core.aggregates.time_spans import READING_FUNCTIONS
from gateway.core.clock import NS_PER_S
from gateway.core.errors import Problem
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import INTERNAL_PREFIX, Layout, ValueType
from gateway.core.values.raw_conversion import ValueForm
from gateway.pipeline.flow.calculated.redundant import RedundancyRule, redundancy_rule
from gateway.pipeline.flow.calculated.virtual_plan import Source, StateKey, VirtualPlan, VirtualPoint
from gateway.pipeline.flow.conversion.expressions import TagExpression
from gateway.pipeline.plan.calculated.alarm_values import alarm_values, argument_values, with_alarm_values
from gateway.pipeline.plan.calculated.input_origins import InputOrigins
from gateway.pipeline.plan.calculated.signatures import Signatures, digest
from gateway.pipeline.translate.expressions.expression import DETECTORS, KIND_OF, ExpressionError, Kind
from gateway.pipeline.translate.expressions.expression_tags import Calculation, TagKinds, compile_over_tags

if TYPE_CHECKING:  # not imported at run time unless the site has detectors
    from gateway.pipeline.flow.calculated.detection import DetectorSettings
    from gateway.pipeline.plan.calculated.window_groups import GroupedWindowTags

LEARN_NS: Final = 7 * 86_400 * NS_PER_S
CYCLE_SHOWN_MAX: Final = 12  # maximum number of tags listed for a cycle


class _CompiledTag(msgspec.Struct):
    """A calculated tag with its compiled expression, before it becomes a `VirtualPoint`."""

    device: str
    spec: TagSpec
    calculation: Calculation


def compile_virtual(
    site: Site,
    read: Sequence[Layout],
    *,
    known: Iterable[Layout] = (),
    windows: Iterable[GroupedWindowTags] = (),
) -> tuple[VirtualPlan, list[Problem]]:
    """Return the plan for calculated tags and the problems found.

    `read` are the layouts of the devices and of `windows`. Unchanged layouts from `known` are reused.
    """
    problems: list[Problem] = []
    compiled_tags = _compile_tags(site, problems)
    if not compiled_tags:
        return VirtualPlan(), problems
    order = _sort_topologically(compiled_tags, problems)
    if problems:
        return VirtualPlan(), problems
    index = LayoutIndex(read)
    layout_of = {i.tag: location[0] for entry in compiled_tags.values() for i in entry.calculation.inputs
                 if (location := index.find_point(i.tag)) is not None}  # fmt: skip
    sources: dict[str, frozenset[Source]] = {}
    points: list[VirtualPoint] = []
    bounded: set[str] = set()  # the tags with an `alarm`, and those that are calculated from one
    signatures = Signatures(FieldPoints(site))
    origins = InputOrigins(signatures.points)
    window_grids = {group.layout: (group.grid, group.spans_kept) for group in windows}
    grids = {name: window_grids.get(layout, (None, 0)) for name, layout in layout_of.items()}
    for name in order:
        compiled_tag = compiled_tags[name]
        model = compiled_tag.spec.model
        assert isinstance(model, VirtualTag)
        if model.scan:
            sources[name] = frozenset([model.scan])
        else:
            below = [
                sources[i.tag] if i.tag in compiled_tags else {layout_of[i.tag]}
                for i in compiled_tag.calculation.inputs
            ]
            sources[name] = frozenset().union(*below)
        point = _point(compiled_tag, model, sources[name], site.time_zone)
        if isinstance(model, InstantaneousTag):
            device, _, tag = model.source.partition("/")
            point = _as_argument(point, site.devices[device].tags[tag], bounded)
        if point.alarm is not None or (bounded and any(i.tag in bounded for i in point.inputs)):
            bounded.add(name)
        if window_grids and not model.scan and point.detector is None:
            input_grids, kept = zip(*[grids[i.tag] for i in point.inputs], strict=True)
            if len(set(input_grids)) == 1:
                point = msgspec.structs.replace(point, grid=input_grids[0], spans_kept=max(kept))
        grids[name] = point.grid, point.spans_kept
        if point.grid is None and not point.is_stateful:
            point = msgspec.structs.replace(point, origin=origins.of(name))
        points.append(_with_key(point, signatures, origins) if point.is_stateful else point)
    used = {
        source for tag_sources in sources.values() for source in tag_sources if isinstance(source, Layout)
    }
    used |= set(layout_of.values())
    quality_aware = _quality_aware(points)
    plan = VirtualPlan(
        quality_aware=quality_aware,
        replacing=quality_aware | bounded,
        awaiting_drivers=_awaiting_drivers(site, points) if quality_aware else frozenset(),
        points=tuple(points),
        layouts=tuple(
            _layouts(site, sorted(points, key=_declaration_order(compiled_tags)), known, quality_aware)
        ),
        read=tuple(layout for layout in read if layout in used),
        combined=_combined_windows(points, frozenset(window_grids)),
        every_ns={name: scan.every_ns for name, scan in site.scans.items()},
    )
    return plan, problems


def _quality_aware(points: Iterable[VirtualPoint]) -> frozenset[str]:
    names: set[str] = set()
    for point in points:
        if point.shown.expression.quality_rule or (names and any(i.tag in names for i in point.inputs)):
            names.add(point.shown.point.name)
    return frozenset(names)


def _awaiting_drivers(site: Site, points: Iterable[VirtualPoint]) -> frozenset[str]:
    """Return the tags that only test the quality of inputs which become bad if they are never read."""
    derived, tests = set[str](), set[str]()

    def times_out(name: str) -> bool:
        device_name, _, tag = name.partition("/")
        device = site.devices[device_name]
        return name in derived or device.tags[tag].model.times_out_unread(device.model)

    for point in points:
        if point.inputs and all(times_out(item.tag) for item in point.inputs):
            derived.add(point.shown.point.name)
            if (rule := point.shown.expression.quality_rule) is not None and not rule.operands:
                tests.add(point.shown.point.name)
    return frozenset(tests)


def _combined_windows(points: Iterable[VirtualPoint], windows: frozenset[Layout]) -> frozenset[Layout]:
    used = {windows & point.sources for point in points if point.grid is None}
    return frozenset(layout for layouts in used if len(layouts) > 1 for layout in layouts)


def _compile_tags(site: Site, problems: list[Problem]) -> dict[str, _CompiledTag]:
    specs = [
        (device.name, spec)
        for device in site.devices.values()
        for spec in filter_tags(device.tags, is_instantaneous).values()
    ]
    compiled_tags: dict[str, _CompiledTag] = {}
    if not specs:
        return compiled_tags
    kinds = TagKinds(
        {
            name: per_template(device.tags, _kinds)
            for name, device in site.devices.items()
            if not name.startswith(INTERNAL_PREFIX)
        }
    )
    calculated = {
        spec.point.name
        for device in site.devices.values()
        for spec in filter_tags(device.tags, is_calculated).values()
    }
    for device, spec in specs:
        calculation = _compile_tag(device, spec, kinds, calculated, site, problems)
        if calculation is not None:
            compiled_tags[spec.point.name] = _CompiledTag(device, spec, calculation)
    return compiled_tags


def _kinds(specs: Mapping[str, TagSpec]) -> dict[str, Kind | ValueForm]:
    return {
        name: kind
        for name, spec in specs.items()
        if (kind := KIND_OF.get(spec.point.type) or _array_form(spec))
    }


def _array_form(spec: TagSpec) -> ValueForm | None:
    """Return the form of a tag's values if they are arrays whose elements an expression can use."""
    raw, keys = spec.model.raw_form(), spec.model.value_keys()
    element = raw.type if keys is None else keys.converted_type(raw.type)
    return ValueForm(element, raw.shape) if raw.shape and element in KIND_OF else None


def _compile_tag(
    device: str,
    spec: TagSpec,
    kinds: TagKinds,
    calculated: Container[str],
    site: Site,
    problems: list[Problem],
) -> Calculation | None:
    model, result = spec.model, KIND_OF[spec.point.type]
    assert isinstance(model, VirtualTag)
    assert model.expr is not None

    value = model.source if isinstance(model, CalculatedTag) else ""
    try:
        calculation = compile_over_tags(
            model.expr,
            device=value.partition("/")[0] or device,
            kinds=kinds,
            result=result,
            tag=value if isinstance(model, InstantaneousTag) else spec.point.name,
            value=value,
            calculated=calculated,
        )
    except ExpressionError as error:
        type_ = _type_named(error, device, site)
        expected = error.expected if type_ is None else f"a number, a boolean or a string, not {type_.value}"
        if type_ is ValueType.STRUCTURE and "[" in model.expr:
            expected += "; if the tag is an array, state its type there, such as native: float-array"
        problems.append(Problem((*spec.path, "expr"), error.found, expected))
        return None
    conflict = _invalid_setting(model, calculation, result, site.scans)
    if conflict is not None:
        key, actual, expected = conflict
        problems.append(Problem((*spec.path, key), actual, expected))
        return None
    return calculation


def _type_named(error: ExpressionError, device: str, site: Site) -> ValueType | None:
    """Return the type of the tag named in an error if expressions do not support that
    type, otherwise None.
    """
    name = error.unknown_name
    if not name:
        return None
    owner, _, tag = (name if "/" in name else f"{device}/{name}").partition("/")
    spec = site.devices[owner].tags.get(tag) if owner in site.devices else None
    return None if spec is None or spec.point.type in KIND_OF else spec.point.type


def _invalid_setting(
    model: VirtualTag, calculation: Calculation, result: Kind, scans: Mapping[str, ScanClass]
) -> tuple[str, str, str] | None:
    """Return (key, found, expected) for the first inconsistent setting of a calculated tag, or None."""
    kind = calculation.expression.kind
    if kind is not result and not (kind is Kind.INT and result is Kind.FLOAT):
        return (
            "expr",
            f"an expression that returns {kind.value}",
            f"{result.value}, or a different type under result:",
        )
    if not calculation.inputs and not model.scan:
        return (
            "expr",
            "an expression that uses no tags",
            "at least one tag, or scan: to set when it is calculated",
        )
    if model.scan and not scans[model.scan].every_ns:
        return "scan", f"{model.scan}, which is continuous", "a scan class with a period"
    if calculation.expression.quality_rule and (
        calculation.names or _detector_name(calculation) or any(i.is_before for i in calculation.inputs)
    ):
        return (
            "expr",
            "good, fallback or usable together with prev, dt, now or a detector",
            "two tags: one that handles the bad input, and one that is calculated from it",
        )
    sensors = _redundancy_rule(calculation, model)
    if model.tolerance is not None and (sensors is None or sensors.way != "median"):
        return (
            "tolerance",
            "tolerance with an unsupported expression",
            "an expression that is only median(…) of tags",
        )
    if model.learn is not None and _detector_name(calculation) in {None, "despike"}:
        return (
            "learn",
            "learn with an unsupported expression",
            "an outlier(…), season(…) or unusual(…) expression",
        )
    if "prev" in calculation.names and model.start is None:
        return "expr", "prev without start", "start: with the initial value of prev"
    if model.start is not None and "prev" not in calculation.names:
        return "start", "start without prev in the expression", "prev, or no start"
    if model.start is not None and not _has_kind(model.start, result):
        return "start", repr(model.start), result.value
    return None


def _has_kind(value: object, kind: Kind) -> bool:
    classes = {Kind.BOOL: (bool,), Kind.INT: (int,), Kind.FLOAT: (int, float), Kind.STRING: (str,)}[kind]
    return isinstance(value, classes) and (kind is Kind.BOOL or not isinstance(value, bool))


def _sort_topologically(compiled_tags: Mapping[str, _CompiledTag], problems: list[Problem]) -> list[str]:
    """Sort the tags topologically. A cycle is reported at the tag in it that is declared first."""
    order: list[str] = []
    state: dict[str, bool] = {}  # False: being visited, True: done
    for first in compiled_tags:
        path = [first]
        waiting = [iter(_dependencies(compiled_tags, first))] if first not in state else []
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
                waiting.append(iter(_dependencies(compiled_tags, need)))
            elif not state[need]:
                problems.append(_cycle(compiled_tags, path[path.index(need) :]))
    return order


def _dependencies(compiled_tags: Mapping[str, _CompiledTag], name: str) -> list[str]:
    return [
        tag_input.tag
        for tag_input in compiled_tags[name].calculation.inputs
        if tag_input.tag in compiled_tags
    ]


def _cycle(compiled_tags: Mapping[str, _CompiledTag], names: list[str]) -> Problem:
    positions = {name: position for position, name in enumerate(compiled_tags)}
    first = names.index(min(names, key=positions.__getitem__))
    around = [*names[first:], *names[:first], names[first]]
    if len(around) > CYCLE_SHOWN_MAX:
        around = [*around[: CYCLE_SHOWN_MAX - 1], "…", around[-1]]
    actual = f"a cycle: {' needs '.join(around)}"
    expected = "no tag that depends on itself; use prev for a tag's own last value"
    return Problem((*compiled_tags[names[first]].spec.path, "expr"), actual, expected)


def _point(
    compiled_tag: _CompiledTag, model: VirtualTag, sources: frozenset[Source], time_zone: str | None
) -> VirtualPoint:
    beyond, point = model.out_of_range, compiled_tag.spec.point
    tag_expression = TagExpression(
        point, point.type, compiled_tag.calculation.expression, beyond.below, beyond.above
    )
    start = float(model.start) if point.type is ValueType.FLOAT and model.start is not None else model.start
    virtual = VirtualPoint(
        shown=tag_expression,
        names=compiled_tag.calculation.names,
        inputs=compiled_tag.calculation.inputs,
        rule=compiled_tag.calculation.expression.quality_rule
        or _redundancy_rule(compiled_tag.calculation, model),
        detector=_detector(compiled_tag, model, time_zone),
        start=start,
        unit_correction=model.unit_correction(),
        sources=sources,
    )
    return with_alarm_values(virtual, alarm_values(model.alarm, point))


def _as_argument(point: VirtualPoint, window: TagSpec, bounded: Container[str]) -> VirtualPoint:
    """Adapt an internal tag to the function of its window. The tags `bounded` can show a bound."""
    model = window.model
    assert isinstance(model, VirtualTag)
    if point.shown.point.tag != window.point.tag or (call := parse_call(model.expr)) is None:
        return point  # a `while` condition
    if call.function in READING_FUNCTIONS:
        return msgspec.structs.replace(point, reports_repeats=True)
    uses_bound = any(source.tag in bounded for source in point.inputs)
    limits = alarm_values(model.alarm, window.point)
    return with_alarm_values(point, argument_values(call.function, limits, uses_bound=uses_bound))


def _with_key(point: VirtualPoint, signatures: Signatures, origins: InputOrigins) -> VirtualPoint:
    """Add what identifies the state of a tag. The signature's text is a stored format."""
    points, device = signatures.points, point.shown.point.device.removeprefix(INTERNAL_PREFIX)
    source = point.shown.expression.source
    signature = signatures.of(source, device)
    inputs = [
        (points.identity(i.tag), "", origins.of(i.tag))
        if i.is_before
        else (points.identity(i.tag), tag.point.unit, "")
        for i in point.inputs
        if (tag := points.tag(i.tag))
    ]
    text = f"{signature.by_identity}, from {point.start!r}"
    basis = f"{signatures.place(device)} {signature.by_address}, from {point.start!r}"
    if point.detector is not None:
        learned = f", learned in {point.detector.learn_s:g} s of "
        text += learned + " ".join([identity for identity, _, _ in inputs])
        basis += learned + " ".join([signatures.of(i.tag, device).by_address for i in point.inputs])
    compared = " ".join([origin for _, _, origin in inputs if origin])
    key = StateKey(points.identity(point.shown.point.name), text, digest(basis), signature.units, compared)
    return msgspec.structs.replace(point, key=key, input_keys=tuple(inputs))


def _detector(
    compiled_tag: _CompiledTag, model: VirtualTag, time_zone: str | None
) -> DetectorSettings | None:
    function = _detector_name(compiled_tag.calculation)
    if function is None:
        return None
    from gateway.pipeline.flow.calculated.detection import (
        DetectorSettings,  # lazy import: only needed with detectors
    )

    learn_s = (model.learn or LEARN_NS) / NS_PER_S
    zone = load_zone(time_zone) if function == "season" else None
    return DetectorSettings(function, learn_s, compiled_tag.spec.point.deadband, zone)


def _detector_name(calculation: Calculation) -> str | None:
    """Return the name of the detector if the expression is a call to one, otherwise None."""
    tree = calculation.expression.tree
    name = tree.func.id if isinstance(tree, ast.Call) and isinstance(tree.func, ast.Name) else ""
    return name if name in DETECTORS else None


def _redundancy_rule(calculation: Calculation, model: VirtualTag) -> RedundancyRule | None:
    if calculation.expression.quality_rule or any(tag_input.is_before for tag_input in calculation.inputs):
        return None
    return redundancy_rule(calculation.expression, model.tolerance)


def _layouts(
    site: Site, points: Iterable[VirtualPoint], previous: Iterable[Layout], quality_aware: frozenset[str]
) -> Iterable[Layout]:
    """Yield a layout for each group of a device's tags that are calculated together.

    Each batch is then complete and has a single timestamp. Tags in `quality_aware` stay valid while a lost
    device is not scanned, so they do not inherit its scan class, by which they would become stale. Rules
    and topics find it in their attributes.
    """
    before = {_layout_key(layout): layout for layout in previous}
    groups: dict[tuple[str, frozenset[Source], bool, bool], list[VirtualPoint]] = {}
    for point in points:
        tag = point.shown.point
        is_aware = tag.name in quality_aware
        groups.setdefault((tag.device, point.sources, point.grid is not None, is_aware), []).append(point)
    for (device, sources, is_of_spans, is_aware), members in groups.items():
        is_lasting = is_aware and not all(isinstance(source, str) for source in sources)
        scan, attributes = _scan(site, sources), site.devices[device].attributes
        layout = Layout(
            device=device,
            scan="" if is_lasting else scan,
            points=[point.shown.point for point in members],
            attributes={**attributes, "scan": scan} if is_lasting else attributes,
            is_of_spans=is_of_spans,
        )
        yield before.get(_layout_key(layout), layout)


def _declaration_order(compiled_tags: Mapping[str, _CompiledTag]) -> Callable[[VirtualPoint], int]:
    positions = {name: position for position, name in enumerate(compiled_tags)}
    return lambda point: positions[point.shown.point.name]


def _scan(site: Site, sources: Iterable[Source]) -> str:
    """Return the fastest scan class among the sources."""
    names = {source.scan if isinstance(source, Layout) else source for source in sources}
    periods = sorted((site.scans[name].every_ns, name) for name in names if name in site.scans)
    return periods[0][1] if periods else ""


def _layout_key(layout: Layout) -> tuple[object, ...]:
    return (layout.device, layout.scan, layout.is_of_spans, layout.points, tuple(layout.attributes.items()))
