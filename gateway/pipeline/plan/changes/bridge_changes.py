"""Says what a configuration change does to the values that bridges write to devices."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

import msgspec

from gateway.config.resolve.calculated import CalculatedTag
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.write_meanings import write_meaning
from gateway.config.site import Site
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.pipeline.bridges.route import Bridge, BridgePlan, Route
from gateway.pipeline.plan.changes.unit_flow import UnitChange, UnitFlow

_Kind: TypeAlias = tuple[Impact, str, str]  # with the summary and the remedy

_NUMBER: Final = re.compile(r"(?<![\w-])-?\d")
_RESCALED: Final[_Kind] = (
    Impact.BLOCKED,
    "These bridges would write wrong values, because a unit changes and their calculation does not.",
    (
        "Convert the value in the bridge's `expr`. If the numbers are right as they are, apply the change "
        "without that tag's `unit` first, and then add it."
    ),
)
_STOPPED: Final[_Kind] = (
    Impact.WARNING,
    "These bridges are stopped, because a unit has changed and their calculation has not.",
    _RESCALED[2],
)
_DOUBTFUL: Final[_Kind] = (
    Impact.WARNING,
    "A unit of these bridges changes. A bridge does not convert units.",
    "Check their `expr`, `bad` and `deadband`.",
)
_REDIRECTED: Final[_Kind] = (
    Impact.WARNING,
    "These bridges write to another field point or host. Values that wait for the previous one are dropped.",
    "",
)


class _Route(msgspec.Struct, frozen=True, array_like=True):
    source: str  # an internal point if the bridge has an `expr`
    tag: str  # the source as configured
    place: str  # of the target, as in `WriteMeaning`


class BridgeFacts(msgspec.Struct, frozen=True):
    """The bridges to devices."""

    routes: dict[str, _Route]  # by target
    discovered: dict[str, list[str]]  # by device: the tags whose units the user does not choose


class StoppedBridge(msgspec.Struct, frozen=True):
    """A route that would write rescaled values. This is a stored format."""

    text: str
    units: tuple[UnitChange, ...]  # since the route last ran


class _Finding(NamedTuple):
    kind: _Kind
    target: str
    text: str
    units: tuple[UnitChange, ...] = ()


def bridge_facts(site: Site) -> BridgeFacts | None:
    """Describe the bridges of a configuration."""
    points, routes = FieldPoints(site), dict[str, _Route]()
    for point in (point for rule in site.bridge for point in rule.points):
        model = site.devices[point.source.device].tags[point.source.tag].model
        tag = model.source if isinstance(model, CalculatedTag) else point.source.name
        meaning = write_meaning(points, point.target)
        routes[point.target.name] = _Route(point.source.name, tag, "" if meaning is None else meaning.place)
    if not routes:
        return None
    return BridgeFacts(
        routes, {name: sorted(item.found) for name, item in site.devices.items() if item.found}
    )


def bridge_consequences(stopped: Mapping[str, StoppedBridge], change: Change) -> Iterator[Consequence]:
    """Yield the bridges whose values change their unit or destination. `stopped` is by target."""
    items: dict[_Kind, list[str]] = {}
    for finding in _findings(stopped, change):
        items.setdefault(finding.kind, []).append(finding.text)
    return (_consequence(kind, texts) for kind, texts in items.items())


def bridges_to_stop(stopped: Mapping[str, StoppedBridge], change: Change) -> dict[str, StoppedBridge]:
    """Return the routes that must not write once a change is applied, by target."""
    return {
        finding.target: StoppedBridge(finding.text, finding.units)
        for finding in _findings(stopped, change)
        if finding.kind in {_RESCALED, _STOPPED}
    }


def stopped_consequences(stopped: Mapping[str, StoppedBridge]) -> list[Consequence]:
    """Return the warning about the routes that are stopped now, if there are any."""
    return [_consequence(_STOPPED, [item.text for item in stopped.values()])] if stopped else []


def with_stopped_routes(plan: BridgePlan, stopped: Mapping[str, StoppedBridge]) -> BridgePlan:
    """Return a plan in which these routes write no value, and their `quality` tags show bad."""

    def checked(route: Route) -> Route:
        if (item := stopped.get(route.target.name)) is None:
            return route
        problem = f"{', '.join(map(str, item.units))}, and the bridge does not convert it"
        return msgspec.structs.replace(route, problem=problem)

    def with_checked(bridge: Bridge) -> Bridge:
        routes = {
            layout: {column: list(map(checked, items)) for column, items in columns.items()}
            for layout, columns in bridge.routes.items()
        }
        return Bridge(bridge.name, routes)

    return msgspec.structs.replace(plan, bridges=tuple(map(with_checked, plan.bridges))) if stopped else plan


def _consequence(kind: _Kind, items: Sequence[str]) -> Consequence:
    impact, summary, remedy = kind
    return Consequence(subject="bridges", impact=impact, summary=summary, items=tuple(items), remedy=remedy)


def _findings(stopped: Mapping[str, StoppedBridge], change: Change) -> Iterator[_Finding]:
    old, new = change.old(BridgeFacts), change.new(BridgeFacts)
    if old is None or new is None:
        return
    common = UnitFlow(change)
    discovered = {f"{device}/{tag}" for device, tags in new.discovered.items() for tag in tags}
    for old_target, before in old.routes.items():
        target = change.succession.tags.get(old_target, "")
        target = target if target in new.routes else old_target
        if (after := new.routes.get(target)) is None:
            continue
        name = f"{after.tag} → {target}"
        if before.place != after.place:
            yield _Finding(_REDIRECTED, target, name)
        flow = common.since(stopped[old_target].units) if old_target in stopped else common
        if units := (*flow.reaching(after.source), *flow.reaching(target)):
            kind, is_chosen = _DOUBTFUL, discovered.isdisjoint(unit.name for unit in units)
            if is_chosen and _is_rescaled(change, flow, (before, after), target):
                kind = _STOPPED if old_target in stopped else _RESCALED
            yield _Finding(kind, target, f"{name}: {', '.join(map(str, units))}", units)


def _is_rescaled(change: Change, flow: UnitFlow, routes: Sequence[_Route], target: str) -> bool:
    """Return whether one end of a bridge gets another known unit, and nothing makes up for that."""
    before, after = routes
    inputs, output = flow.reaching(after.source), flow.changes.get(target)
    if inputs and output is not None:
        return False
    old, new = flow.old.origins(before.source), flow.new.origins(after.source)
    ends = [change.succession.new.tag(name) for name in (after.tag, target)]
    is_one_unit = len({end.unit for end in ends if end is not None}) == 1
    is_plain = not _NUMBER.search(" ".join(new.get(after.tag, ())))
    if is_one_unit and is_plain and (output is not None or after.tag in flow.changes):
        return False  # the change corrects a mismatch
    if output is not None:
        is_same_source = change.succession.tags.get(before.tag) == after.tag
        return _has_other_numbers(output) and is_same_source and list(old.values()) == list(new.values())
    return any(_has_other_numbers(unit) and old.get(unit.old_name) == new[unit.name] for unit in inputs)


def _has_other_numbers(unit: UnitChange) -> bool:
    from gateway.pipeline.translate.units import linear_conversion

    conversion = linear_conversion(unit.old, unit.new)
    return conversion is not None and conversion.of_number(1) != 1
