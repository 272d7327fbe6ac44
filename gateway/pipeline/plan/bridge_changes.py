"""Says what a configuration change does to the values that bridges write to devices."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from gateway.config.calculated import CalculatedTag
from gateway.config.field_points import FieldPoints
from gateway.config.site import Site
from gateway.config.write_meanings import write_meaning
from gateway.core.change_plan import Change, Consequence, Impact
from gateway.pipeline.plan.unit_flow import UnitChange, UnitFlow
from gateway.pipeline.translate.stored_units import convert_stored

_NUMBER: Final = re.compile(r"(?<![\w-])-?\d")
_RESCALED: Final = (
    Impact.BLOCKED,
    "These bridges would write wrong values, because a unit changes and their calculation does not.",
    (
        "Convert the value in the bridge's `expr`. If the numbers are right as they are, apply the change "
        "without that tag's `unit` first, and then add it."
    ),
)
_DOUBTFUL: Final = (
    Impact.WARNING,
    "A unit of these bridges changes. A bridge does not convert units.",
    "Check their `expr`, `bad` and `deadband`.",
)
_REDIRECTED: Final = (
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


def bridge_consequences(change: Change) -> Iterator[Consequence]:
    """Yield the bridges whose values change their unit or destination."""
    old, new = change.old(BridgeFacts), change.new(BridgeFacts)
    if old is None or new is None:
        return
    flow, items = UnitFlow(change), dict[tuple[Impact, str, str], list[str]]()
    discovered = {f"{device}/{tag}" for device, tags in new.discovered.items() for tag in tags}
    for old_target, before in old.routes.items():
        target = change.succession.tags.get(old_target, "")
        target = target if target in new.routes else old_target
        if (after := new.routes.get(target)) is None:
            continue
        name = f"{after.tag} → {target}"
        if before.place != after.place:
            items.setdefault(_REDIRECTED, []).append(name)
        if units := [*flow.reaching(after.source), *flow.reaching(target)]:
            may_block = not change.is_start and discovered.isdisjoint(unit.name for unit in units)
            is_blocked = may_block and _is_rescaled(change, flow, (before, after), target)
            text = f"{name}: {', '.join(map(str, units))}"
            items.setdefault(_RESCALED if is_blocked else _DOUBTFUL, []).append(text)
    for (impact, summary, remedy), names in items.items():
        yield Consequence(
            subject="bridges", impact=impact, summary=summary, items=tuple(names), remedy=remedy
        )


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
    return convert_stored(1, unit.old, unit.new) not in {None, 1}
