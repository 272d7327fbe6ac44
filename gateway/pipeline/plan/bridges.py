"""Compiles the bridges of a configuration into streams and routes, and checks for cycles."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.resolve.calculated import CalculatedTag
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.write_meanings import write_meaning
from gateway.config.site import BridgedPoint, BridgeRule, DeviceSpec, ExposedPoint, Site
from gateway.config.tag import Tag
from gateway.config.tags.virtual import VirtualTag
from gateway.core import quality as q
from gateway.core.driver import CompiledLink
from gateway.core.errors import Problem
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Layout
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.bridges.route import (
    TARGET_STREAM,
    Bridge,
    BridgePlan,
    InverseMapping,
    Restore,
    Route,
    TargetKind,
)
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.plan.flow_graph import shortest_path
from gateway.pipeline.plan.subscriptions import to_report_policy

if TYPE_CHECKING:
    from gateway.config.resolve.bridges import DeviceBridge

CYCLE_SHOWN_MAX: Final = 12  # maximum number of points listed for a cycle


def compile_bridges(
    site: Site, layouts: Iterable[Layout], virtual: VirtualPlan, links: Mapping[str, CompiledLink]
) -> tuple[BridgePlan, list[Problem]]:
    """Return the bridge plan and the configuration problems found."""
    problems: list[Problem] = []
    inverses = _inverses(site, problems)
    if site.bridge:
        problems += _cycle_problems(site, virtual)
    layout_index, field_points = LayoutIndex(layouts), FieldPoints(site)
    streams: list[Stream] = []
    bridges: list[Bridge] = []
    for rule in site.bridge:
        routes: dict[Layout, dict[int, list[Route]]] = {}
        for point in rule.points:
            # otherwise the device reports its own error
            if (location := layout_index.find_point(point.source.name)) is not None:
                layout, column = location
                routes.setdefault(layout, {}).setdefault(column, []).append(
                    _with_meaning(route_of(site, links, rule, point, virtual), field_points)
                )
        columns = {layout: tuple(sorted(by_column)) for layout, by_column in routes.items()}
        name = bridge_name(rule)
        streams.append(
            Stream(name=name, policy=to_report_policy(_model(rule).report), lane=None, columns=columns)
        )
        bridges.append(Bridge(name, routes))
    return BridgePlan(tuple(streams), tuple(bridges), inverses, _target_stream(site, layout_index)), problems


def _with_meaning(route: Route, points: FieldPoints) -> Route:
    quality = None if route.quality is None else _with_meaning(route.quality, points)
    return msgspec.structs.replace(route, meaning=write_meaning(points, route.target), quality=quality)


def bridge_name(rule: BridgeRule) -> str:
    """Return the display name of a bridge rule."""
    model = _model(rule)
    return f"{model.source} → {model.to}"


def _model(rule: BridgeRule) -> DeviceBridge:
    from gateway.config.resolve.bridges import DeviceBridge

    assert isinstance(rule.model, DeviceBridge)
    return rule.model


def route_of(
    site: Site, links: Mapping[str, CompiledLink], rule: BridgeRule, point: BridgedPoint, virtual: VirtualPlan
) -> Route:
    """Return the route of one bridged point."""
    from gateway.config.resolve.bridge_types import kind_problem, state_conversion

    model, source, target = _model(rule), _tag(site, point.source.name), _tag(site, point.target.name)
    origin = source.source if isinstance(source, CalculatedTag) else point.source.name
    traits = _tag(site, origin).traits(), target.traits()
    inputs = _device_inputs(origin, virtual) if isinstance(_tag(site, origin), VirtualTag) else set()
    repeats = model.report.heartbeat_ns > 0 or model.report.on == "scan"
    quality = None
    if point.quality is not None and site.devices[point.quality.device].is_enabled:
        kind = _target_kind(_tag(site, point.quality.name))
        quality = Route(
            source=point.source,
            target=point.quality,
            kind=TargetKind.SET_POINT if kind.is_repeatable else kind,  # even a bool switches nothing
            repeats=repeats and kind.is_repeatable,
            restore=Restore(model.restore),
        )
    kind = _target_kind(target)
    if kind is TargetKind.SET_POINT and traits[0].kind in {PointKind.SWITCH, PointKind.DOUBLE}:
        kind = TargetKind.SWITCH  # a register that carries a switching signal
    is_call = kind.is_repeatable and not traits[1].is_repeatable  # such as a method: it keeps no value
    problem = kind_problem(*traits) if model.expr is None else ""
    if not site.devices[point.target.device].is_enabled:  # nothing is queued, so enabling replays nothing
        problem = f"the device {point.target.device} is disabled"
    may_be_telemetry = _tag(site, origin).is_message_field
    events = model.events or ("changes" if may_be_telemetry and not kind.is_repeatable else "every")
    return Route(
        source=point.source,
        target=point.target,
        kind=kind,
        command_kind=traits[1].command_kind,
        conversion=state_conversion(*traits) if model.expr is None else None,
        problem=problem,
        takes_uncertain=model.accept == "uncertain",
        may_be_replaced=point.source.name in virtual.replacing,
        substitute=model.substitute,
        quality=quality,
        within_ns=model.within_ns,
        has_feedback=model.feedback,
        repeats=repeats and kind.is_repeatable,
        has_true_events=_has_true_events(site, links, origin),
        has_buffered_inputs=any(_has_true_events(site, links, name) for name in inputs),
        sends_backlog_first=any(_sends_backlog_first(site, name) for name in (origin, *inputs)),
        takes_equal_events=events == "every",
        pauses=_pauses(model, source),
        is_trigger=traits[1].is_trigger and not target.has_expression,
        is_call=is_call,
        restore=Restore.NEVER if is_call else Restore(model.restore),
    )


def _has_true_events(site: Site, links: Mapping[str, CompiledLink], name: str) -> bool:
    device = site.devices.get(name.partition("/")[0])
    link = None if device is None else links.get(device.link)
    return link is not None and not getattr(link, "reports_current_values", False)  # see `CurrentValueLink`


def _sends_backlog_first(site: Site, name: str) -> bool:
    device, _, tag = name.partition("/")
    spec = site.devices[device].tags.get(tag) if device in site.devices else None
    return spec is not None and spec.model.sends_backlog_first


def _device_inputs(name: str, virtual: VirtualPlan) -> set[str]:
    """Return the tags from which a tag is calculated, also through other calculated tags."""
    names = {name}
    for point in reversed(virtual.points):
        if point.shown.point.name in names:
            names.remove(point.shown.point.name)
            names.update(source.tag for source in point.inputs)
    return names


def _pauses(model: DeviceBridge, source: Tag) -> frozenset[q.Quality]:
    """Return the qualities that a source such as a button has between two equal commands."""
    if not source.is_message_field:
        return frozenset()
    silent = frozenset({q.BAD | q.STALE, q.OVERDUE})
    if model.events != "every":  # a device may announce its state whenever it connects
        return silent
    return silent | {q.BAD | q.COMM_LOST, q.BAD | q.NOT_YET_READ, q.UNCERTAIN | q.STALE}


def _tag(site: Site, name: str) -> Tag:
    device, _, tag = name.partition("/")
    return site.devices[device].tags[tag].model


def _target_kind(tag: Tag) -> TargetKind:
    """Return the effect of a write on the device, which the tag's expressions do not change."""
    from gateway.config.resolve.bridge_types import is_impulse, is_operated

    traits = tag.device_traits()
    if is_operated(traits):
        return TargetKind.IMPULSE if is_impulse(traits) else TargetKind.DOUBLE
    is_switch = PointKind.SWITCH in {traits.command_kind, tag.traits().command_kind}
    return TargetKind.SWITCH if is_switch else TargetKind.SET_POINT


def _target_stream(site: Site, layout_index: LayoutIndex) -> Stream | None:
    """Return the stream of the changes of all targets, or None if there are none."""
    columns: dict[Layout, list[int]] = {}
    for point in (point for rule in site.bridge for point in rule.points):
        for target in (point.target, point.quality):
            if target is not None and (location := layout_index.find_point(target.name)) is not None:
                columns.setdefault(location[0], []).append(location[1])
    ordered = {layout: tuple(sorted(indexes)) for layout, indexes in columns.items()}
    return Stream(name=TARGET_STREAM, policy=ReportPolicy(), lane=None, columns=ordered) if ordered else None


# Output of `gateway plan`


def bridge_lines(site: Site, plan: BridgePlan) -> list[str]:
    """Return a line per bridge for `gateway plan`, with its command rate if every value
    changes constantly.
    """
    lines = []
    scans = site.scans
    for rule, stream in zip(site.bridge, plan.streams, strict=True):
        per_s = 0.0
        for layout, columns in stream.columns.items():
            every_ns = max(scans[layout.scan].every_ns if layout.scan in scans else 0, stream.policy.min_ns)
            per_s += len(columns) * 1e9 / every_ns if every_ns else float("inf")
        most = f"at most {per_s:.3g} commands/s" if per_s < float("inf") else "one command per change"
        lines.append(f"bridge {bridge_name(rule)}: {len(rule.points)} tags, {most}")
    return lines


# Inverse mappings for writes from a server


def _inverses(site: Site, problems: list[Problem]) -> dict[tuple[str, str], InverseMapping]:
    inverses: dict[tuple[str, str], InverseMapping] = {}
    for rule in site.expose:
        for point in rule.points:
            if not point.model.write:
                continue
            model = site.devices[point.device].tags[point.declared.tag].model
            if isinstance(model, CalculatedTag):
                inverse = _inverse(site, model, point, problems)
                if inverse is not None:
                    inverses[point.device, point.declared.tag] = inverse
    return inverses


def _inverse(
    site: Site, model: CalculatedTag, point: ExposedPoint, problems: list[Problem]
) -> InverseMapping | None:
    from gateway.pipeline.translate.expressions.expression import KIND_OF, ExpressionError, compile_expression
    from gateway.pipeline.translate.expressions.expression_inverse import invert

    device, _, tag = model.source.partition("/")
    kind = site.devices[device].tags[tag].point.type
    assert model.expr is not None
    convert = None
    if kind in KIND_OF:
        try:
            convert = invert(compile_expression(model.expr, value=KIND_OF[kind]), into=kind)
        except ExpressionError:  # uses other tags, or is invalid (reported when it is compiled)
            convert = None
    if convert is None:
        expected = "no write, or an invertible expression (a chain of + - * / with numbers)"
        actual = f"write for {model.expr!r}, which cannot be inverted"
        problems.append(Problem((*point.path, "write"), actual, expected))
        return None
    return InverseMapping(device, tag, convert)


# Cycle detection


def _cycle_problems(site: Site, virtual: VirtualPlan) -> list[Problem]:
    """Return a problem for each cycle that bridges create, listing its points and located at its first
    bridge.
    """
    flows = _dependency_graph(site, virtual)
    problems: list[Problem] = []
    reported: set[str] = set()  # points on cycles already reported
    for rule in site.bridge:
        for point in rule.points:
            for key, target in (("to", point.target), ("quality", point.quality)):
                if target is None or {target.name, point.source.name} <= reported:
                    continue
                cycle = shortest_path(flows, target.name, point.source.name)
                if cycle is None:
                    continue
                reported.update(cycle)
                actual = f"a cycle: {' → '.join(_display_names(site, [point.source.name, *cycle]))}"
                expected = "no value that is bridged back to its source"
                problems.append(Problem((*rule.path, key), actual, expected))
    return problems


def _display_names(site: Site, names: Iterable[str]) -> list[str]:
    """Return the display names of a cycle's points. A bridge's calculated tag is shown as its source tag."""
    display_names: list[str] = []
    for name in names:
        device, _, tag = name.partition("/")
        model = site.devices[device].tags[tag].model
        display_name = model.source if isinstance(model, CalculatedTag) else name
        if not display_names or display_names[-1] != display_name:
            display_names.append(display_name)
    if len(display_names) == 1:
        return display_names * 2
    return (
        display_names
        if len(display_names) <= CYCLE_SHOWN_MAX
        else [*display_names[: CYCLE_SHOWN_MAX - 1], "…", display_names[-1]]
    )


def _dependency_graph(site: Site, virtual: VirtualPlan) -> Mapping[str, Sequence[str]]:
    """Map each point to the points that change with it: calculated, bridged, or aliases of the same address.

    Return an empty mapping if a single pass shows that there is no cycle.
    """
    flows: dict[str, list[str]] = {}
    for virtual_point in virtual.points:
        for source in virtual_point.inputs:
            flows.setdefault(source.tag, []).append(virtual_point.shown.point.name)
    for rule in site.bridge:
        for point in rule.points:
            targets = [point.target] if point.quality is None else [point.target, point.quality]
            flows.setdefault(point.source.name, []).extend(target.name for target in targets)
    touched = {name.partition("/")[0] for name in (*flows, *itertools.chain(*flows.values()))}
    devices = [site.devices[name] for name in touched if name in site.devices]
    groups = [names for device in devices for names in _tags_by_address(device) if len(names) > 1]
    first_of = {name: names[0] for names in groups for name in names}
    if _is_acyclic(flows, first_of):
        return {}
    for names in groups:
        for name in names:
            flows.setdefault(name, []).extend(other for other in names if other != name)
    return flows


def _tags_by_address(device: DeviceSpec) -> Iterable[list[str]]:
    """Return a device's tag names grouped by address, where the address is known."""
    by_address: dict[str, list[str]] = {}
    for spec in device.tags.values():
        if address := spec.model.place():
            by_address.setdefault(address, []).append(spec.point.name)
    return by_address.values()


def _is_acyclic(flows: Mapping[str, Sequence[str]], first_of: Mapping[str, str]) -> bool:
    """Return whether the dependency graph is acyclic."""
    graph: TopologicalSorter[str] = TopologicalSorter()
    for name, others in flows.items():
        graph.add(first_of.get(name, name), *(first_of.get(other, other) for other in others))
    try:
        graph.prepare()
    except CycleError:
        return False
    return True
