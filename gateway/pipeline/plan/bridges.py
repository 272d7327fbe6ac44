"""The bridges of a configuration, compiled: which stream goes where, and that nothing goes in a circle."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from gateway.config.bridges import DeviceBridge
from gateway.config.calculated import CalculatedTag
from gateway.config.site import BridgedPoint, BridgeRule, DeviceSpec, ExposedPoint, Site
from gateway.core.errors import Problem
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import Layout
from gateway.pipeline.bridges.route import Bridge, BridgePlan, InverseMapping, Route
from gateway.pipeline.flow.hub import Stream
from gateway.pipeline.flow.virtual_plan import VirtualPlan
from gateway.pipeline.plan.subscriptions import policy_of
from gateway.pipeline.translate.expression import KIND_OF, ExpressionError, compile_expression
from gateway.pipeline.translate.expression_inverse import invert

CYCLE_SHOWN_MAX: Final = 12  # points of a circle that are named


def compile_bridges(
    site: Site, layouts: Iterable[Layout], virtual: VirtualPlan
) -> tuple[BridgePlan, list[Problem]]:
    """The plan, and each fault with its place."""
    problems: list[Problem] = []
    inverses = _inverses(site, problems)
    problems += _circles(site, virtual)
    places = LayoutIndex(layouts)
    streams: list[Stream] = []
    bridges: list[Bridge] = []
    for rule in site.bridge:
        routes: dict[Layout, dict[int, list[Route]]] = {}
        for one in rule.points:
            if (place := places.named(one.source.name)) is not None:  # else its device has a fault of its own
                layout, column = place
                routes.setdefault(layout, {}).setdefault(column, []).extend(routes_of(rule, one))
        columns = {layout: tuple(sorted(own)) for layout, own in routes.items()}
        name = bridge_name(rule)
        streams.append(Stream(name=name, policy=policy_of(_model(rule).report), lane=None, columns=columns))
        bridges.append(Bridge(name, routes))
    return BridgePlan(tuple(streams), tuple(bridges), inverses), problems


def bridge_name(rule: BridgeRule) -> str:
    """What people know it by."""
    model = _model(rule)
    return f"{model.source} → {model.to}"


def _model(rule: BridgeRule) -> DeviceBridge:
    assert isinstance(rule.model, DeviceBridge)
    return rule.model


def routes_of(rule: BridgeRule, one: BridgedPoint) -> Iterable[Route]:
    """Where one of its points goes."""
    model = _model(rule)
    yield Route(
        source=one.source,
        target=one.target,
        takes_uncertain=model.accept == "uncertain",
        substitute=model.substitute,
        within_ns=model.within_ns,
        has_feedback=model.feedback,
    )
    if one.quality is not None:
        yield Route(source=one.source, target=one.quality, shows_quality=True, within_ns=model.within_ns)


# What people see


def bridge_lines(site: Site, plan: BridgePlan) -> list[str]:
    """For `gateway plan`: how many commands each line can come to, where every value changes all the time."""
    lines = []
    scans = site.scans
    for rule, stream in zip(site.bridge, plan.streams, strict=True):
        per_s = 0.0
        for layout, columns in stream.columns.items():
            every_ns = max(scans[layout.scan].every_ns if layout.scan in scans else 0, stream.policy.min_ns)
            per_s += len(columns) * 1e9 / every_ns if every_ns else float("inf")
        most = f"at most {per_s:.3g} commands/s" if per_s < float("inf") else "a command for each change"
        lines.append(f"bridge {bridge_name(rule)}: {len(rule.points)} points, {most}")
    return lines


# Back from a server


def _inverses(site: Site, problems: list[Problem]) -> dict[tuple[str, str], InverseMapping]:
    inverses: dict[tuple[str, str], InverseMapping] = {}
    for rule in site.expose:
        for one in rule.points:
            if not one.model.write:
                continue
            model = site.devices[one.device].tags[one.declared.tag].model
            if isinstance(model, CalculatedTag):
                inverse = _inverse(site, model, one, problems)
                if inverse is not None:
                    inverses[one.device, one.declared.tag] = inverse
    return inverses


def _inverse(
    site: Site, model: CalculatedTag, one: ExposedPoint, problems: list[Problem]
) -> InverseMapping | None:
    device, _, tag = model.source.partition("/")
    kind = site.devices[device].tags[tag].point.type
    assert model.expr is not None
    convert = None
    if kind in KIND_OF:
        try:
            convert = invert(compile_expression(model.expr, value=KIND_OF[kind]), into=kind)
        except ExpressionError:  # it uses other tags, or is a fault that is told where it is calculated
            convert = None
    if convert is None:
        expected = "no write, or a chain of + - * / with numbers, which can"
        found = f"write for {model.expr!r}, which cannot be reversed"
        problems.append(Problem((*one.path, "write"), found, expected))
        return None
    return InverseMapping(device, tag, convert)


# Circles


def _circles(site: Site, virtual: VirtualPlan) -> list[Problem]:
    """Circles that bridges close, with all the points on them, each at the first bridge that is in it."""
    flows = _flows(site, virtual)
    problems: list[Problem] = []
    told: set[str] = set()  # points on circles that were found
    for rule in site.bridge:
        for one in rule.points:
            for key, target in (("to", one.target), ("quality", one.quality)):
                if target is None or {target.name, one.source.name} <= told:
                    continue
                inverse = _way(flows, target.name, one.source.name)
                if inverse is None:
                    continue
                told.update(inverse)
                found = f"a circle: {' → '.join(_named(site, [one.source.name, *inverse]))}"
                expected = "no value that comes back to where it started"
                problems.append(Problem((*rule.path, key), found, expected))
    return problems


def _named(site: Site, names: Iterable[str]) -> list[str]:
    """As people know them: what a bridge calculates is the tag that it is made from."""
    shown: list[str] = []
    for name in names:
        device, _, tag = name.partition("/")
        model = site.devices[device].tags[tag].model
        known = model.source if isinstance(model, CalculatedTag) else name
        if not shown or shown[-1] != known:
            shown.append(known)
    if len(shown) == 1:
        return shown * 2
    return shown if len(shown) <= CYCLE_SHOWN_MAX else [*shown[: CYCLE_SHOWN_MAX - 1], "…", shown[-1]]


def _flows(site: Site, virtual: VirtualPlan) -> Mapping[str, Sequence[str]]:
    """From each point to those that change with it: calculated, bridged, or other names of the same place.

    Empty where nothing goes in a circle, which is found in one pass.
    """
    flows: dict[str, list[str]] = {}
    for made in virtual.points:
        for source in made.inputs:
            flows.setdefault(source.tag, []).append(made.shown.point.name)
    for rule in site.bridge:
        for one in rule.points:
            targets = [one.target] if one.quality is None else [one.target, one.quality]
            flows.setdefault(one.source.name, []).extend(target.name for target in targets)
    touched = {name.partition("/")[0] for name in (*flows, *itertools.chain(*flows.values()))}
    devices = [site.devices[name] for name in touched if name in site.devices]
    groups = [names for device in devices for names in _same_places(device) if len(names) > 1]
    first_of = {name: names[0] for names in groups for name in names}
    if _is_straight(flows, first_of):
        return {}
    for names in groups:
        for name in names:
            flows.setdefault(name, []).extend(other for other in names if other != name)
    return flows


def _same_places(device: DeviceSpec) -> Iterable[list[str]]:
    """Tags of a device by where they are, as far as that is known."""
    places: dict[str, list[str]] = {}
    for spec in device.tags.values():
        if place := spec.model.place():
            places.setdefault(place, []).append(spec.point.name)
    return places.values()


def _is_straight(flows: Mapping[str, Sequence[str]], first_of: Mapping[str, str]) -> bool:
    """Whether every point can be put behind those that it changes with."""
    after: dict[str, list[str]] = {}
    waits_for: Counter[str] = Counter()
    for name, others in flows.items():
        own = [first_of.get(other, other) for other in others]
        after.setdefault(first_of.get(name, name), []).extend(own)
        waits_for.update(own)
    ready = [name for name in after if not waits_for[name]]
    while ready:
        for other in after.get(ready.pop(), ()):
            waits_for[other] -= 1
            if not waits_for[other]:
                ready.append(other)
    return not any(waits_for.values())


def _way(flows: Mapping[str, Sequence[str]], start: str, end: str) -> list[str] | None:
    """The shortest inverse from one point to another; None where there is none."""
    before: dict[str, str] = {start: ""}
    edge = [start]
    while edge and end not in before:
        found = [(name, after) for name in edge for after in flows.get(name, ()) if after not in before]
        edge = []
        for name, after in found:
            if after not in before:
                before[after] = name
                edge.append(after)
    if end not in before:
        return None
    inverse = [end]
    while inverse[-1] != start:
        inverse.append(before[inverse[-1]])
    return inverse[::-1]
