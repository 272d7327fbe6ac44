"""Compiles one outstation of a link: its points, generated events and device attributes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from drivers.dnp3.exposed import FROZEN, Dnp3Exposed, Dnp3Exposure, default_variation
from drivers.dnp3.point_address import COMMANDS, FAMILIES, PointAddress
from drivers.dnp3.serving.outstation_events import GeneratedEvent
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.tag import Dnp3Tag
from drivers.dnp3.wire.attributes import Value
from gateway.aio.host.software_version import software_version
from gateway.config.resolve.calculated import ResettableCounterTag
from gateway.config.server_events import ServerEvent, server_events
from gateway.config.site import ExposedPoint, ExposeRule, Site
from gateway.core.errors import Problem
from gateway.core.point import Layout, ValueType
from gateway.kit.polled_totals import polled_total

_TEXTS: Final = frozenset({ValueType.STRING, ValueType.BYTES})
_STATES: Final = frozenset({"bi", "dbi", "bo"})
_COUNTERS: Final = frozenset({"ctr", "fctr"})
_PRODUCT: Final = "Edge Gateway"
_ATTRIBUTE_MAX: Final = 255  # octets
_COUNTS: Final = {"bi": (239, 238), "dbi": (236, 235), "bo": (224, 223), "ctr": (229, 228), "ai": (233, 232),
                  "ao": (221, 220)}  # fmt: skip
"""For each point type, the device attribute variations for the point count and the maximum index."""

ColumnsByName: TypeAlias = Mapping[str, tuple[Layout, int]]
"""The layout and column of each point, by device/tag name."""


class OutstationParts(msgspec.Struct, frozen=True, kw_only=True):
    """A compiled outstation: everything that can be prepared without I/O."""

    name: str  # name on its link; empty for the one at `local`
    local: int
    shown: tuple[ServedPoint, ...]
    notes: tuple[GeneratedEvent, ...]
    says: dict[int, Value]  # device attributes
    files: dict[str, Path]


def compile_outstation(
    site: Site, name: str, local: int, rules: Sequence[ExposeRule], columns: ColumnsByName
) -> tuple[OutstationParts, list[Problem]]:
    """Compile the outstation that `rules` expose points on. Return it with the problems found."""
    problems: list[Problem] = []
    served: dict[int, ServedPoint] = {}  # by id() of the exposed point
    occupied: dict[PointAddress, ExposedPoint] = {}
    for exposed_point in (exposed_point for rule in rules for exposed_point in rule.points):
        if exposed_point.point.name not in columns:
            continue  # its device has its own configuration error
        problems += _type_problems(exposed_point)
        at = _exposed_model(exposed_point).at
        first = occupied.setdefault(at, exposed_point)
        if first is not exposed_point:
            found = f"{exposed_point.point.name} at {at}, which {first.point.name} already uses"
            problems.append(
                Problem((*exposed_point.path, "at"), found, "a unique index, or stride for a pattern")
            )
        served[id(exposed_point)] = _served_point(site, exposed_point, columns)
    notes = [
        _generated_event(noted_event, served[id(noted_event.exposed)], *columns[noted_event.point.name])
        for noted_event in server_events(rules)
        if id(noted_event.exposed) in served
    ]
    points = tuple(served.values())
    parts = OutstationParts(
        name=name,
        local=local,
        shown=points,
        notes=tuple(notes),
        says=_attributes(site, points),
        files={file: Path(path) for rule in rules for file, path in expose_rule_model(rule).files.items()},
    )
    return parts, problems


def _served_point(site: Site, exposed_point: ExposedPoint, columns: ColumnsByName) -> ServedPoint:
    model, point = _exposed_model(exposed_point), exposed_point.point
    family, index, (layout, column) = model.at.family, model.at.index, columns[point.name]
    device = site.devices.get(point.device)
    tag = None if device is None or point.tag not in device.tags else device.tags[point.tag].model
    return ServedPoint(
        point=point,
        layout=layout,
        column=column,
        family=family,
        index=index,
        variation=model.variation or default_variation(family.static, point.type),
        event_variation=model.event_variation or default_variation(family.events, point.type),
        event_class=model.effective_class,
        deadband=model.event_deadband,
        only_last=model.events == "last",
        conversion=exposed_point.conversion(model.wire_form(point.type)),
        has_native=isinstance(tag, Dnp3Tag) and tag.at.family.flags is family.flags,
        is_tally=isinstance(tag, ResettableCounterTag),
        is_writable=model.write,
        needs_select=model.select,
        takes_pulse=model.pulse,
        total=polled_total(site, exposed_point, columns) if family.key == "ctr" else None,
        is_command_only=model.command_only,
    )


def _generated_event(
    noted_event: ServerEvent, of: ServedPoint, layout: Layout, column: int
) -> GeneratedEvent:
    """Describe the generated events of a point. They match its own events except for the object group."""
    family = FAMILIES["fctr"] if noted_event.note == FROZEN else COMMANDS[of.family.key]
    variation = (
        of.event_variation if noted_event.note == FROZEN else default_variation(family.events, of.point.type)
    )
    served = ServedPoint(
        point=noted_event.point,
        layout=layout,
        column=column,
        family=family,
        index=of.index,
        variation=0,
        event_variation=variation,
        event_class=_exposed_model(noted_event.exposed).class_of(noted_event.note),
        conversion=of.conversion,
        has_native=of.has_native,
        is_tally=of.is_tally,
    )
    return GeneratedEvent(noted_event.note, of, served)


def _type_problems(exposed_point: ExposedPoint) -> Iterable[Problem]:
    family, kind = _exposed_model(exposed_point).at.family, exposed_point.point.type
    found = f"{exposed_point.point.name}, a {kind.value}, as {family}"
    if (kind in _TEXTS) is not (family.key == "os"):
        expected = "os: for text" if kind in _TEXTS else "bi:, ai: or another type: os is for text"
        yield Problem((*exposed_point.path, "at"), found, expected)
    elif kind is ValueType.FLOAT and family.key in _COUNTERS:
        if "scale" not in exposed_point.model.model_fields_set:
            yield Problem((*exposed_point.path, "at"), found, "scale: with the value of one count, or ai:")
        elif exposed_point.model.is_clearable:
            yield Problem((*exposed_point.path, "clear"), found, "no clear, or an expr with result: int")
    elif kind is ValueType.FLOAT and family.key in _STATES:
        yield Problem((*exposed_point.path, "at"), found, "ai: for a floating-point value")
    elif kind is ValueType.BOOL and family.key not in _STATES:
        yield Problem((*exposed_point.path, "at"), found, "bi:, dbi: or bo: for a boolean")


def _attributes(site: Site, served: Sequence[ServedPoint]) -> dict[int, Value]:
    """Return the device attributes: the gateway's identity and the point counts."""
    values: dict[int, Value] = {252: _PRODUCT, 250: _PRODUCT, 242: software_version(), 247: site.name}
    if site.site:
        values[245] = site.site
    for key, (count, last) in _COUNTS.items():
        indexes = [point.index for point in served if point.family.key == key]
        values |= {count: len(indexes), last: max(indexes)} if indexes else {count: 0}
    return {
        number: value.encode()[:_ATTRIBUTE_MAX].decode(errors="ignore") if isinstance(value, str) else value
        for number, value in values.items()
    }


def _exposed_model(exposed_point: ExposedPoint) -> Dnp3Exposed:
    assert isinstance(exposed_point.model, Dnp3Exposed)
    return exposed_point.model


def expose_rule_model(rule: ExposeRule) -> Dnp3Exposure:
    """Return the DNP3 model of an `expose` entry."""
    assert isinstance(rule.model, Dnp3Exposure)
    return rule.model
