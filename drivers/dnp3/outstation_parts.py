"""One outstation of a link: its points, what it notes of them, and what it says of itself."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from drivers.dnp3.exposed import FROZEN, Dnp3Exposed, Dnp3Exposure, favourite
from drivers.dnp3.notes import Note
from drivers.dnp3.place import COMMANDS, FAMILIES, PointAddress
from drivers.dnp3.reporting import EventsOf
from drivers.dnp3.shown import ServedPoint
from drivers.dnp3.tag import Dnp3Tag
from drivers.dnp3.wire.attributes import Value
from gateway.client.served_columns import served_columns
from gateway.config.calculated import TallyTag
from gateway.config.notes import NotedEvent, noted_of
from gateway.config.site import ExposedPoint, ExposeRule, Site
from gateway.core.errors import Problem
from gateway.core.point import Layout, ValueType

_TEXTS: Final = frozenset({ValueType.STRING, ValueType.BYTES})
_STATES: Final = frozenset({"bi", "dbi", "bo"})
_COUNTERS: Final = frozenset({"ctr", "fctr"})
_PRODUCT: Final = "Edge Gateway"
_PACKAGE: Final = "edge-gateway"
_ATTRIBUTE_MAX: Final = 255  # octets
_COUNTS: Final = {"bi": (239, 238), "dbi": (236, 235), "bo": (224, 223), "ctr": (229, 228), "ai": (233, 232),
                  "ao": (221, 220)}  # fmt: skip
"""By kind: the device attributes for how many there are, and for the last index."""

Places: TypeAlias = Mapping[str, tuple[Layout, int]]
"""Layout and column of each point, by device/tag."""


class OutstationParts(msgspec.Struct, frozen=True, kw_only=True):
    """Everything of one outstation that needs no I/O."""

    name: str  # on its link; empty: the one at `local`
    local: int
    shown: tuple[ServedPoint, ...]
    notes: tuple[Note, ...]
    says: dict[int, Value]  # device attributes
    files: dict[str, Path]

    def events_of(self) -> EventsOf:
        """Where the points of a layout show, by name: the journal also has those of configurations before."""
        shown = [*self.shown, *(one.shown for one in self.notes)]
        return served_columns((one.point.name, one) for one in shown if one.event_class)


def place_points(
    site: Site, name: str, local: int, rules: Sequence[ExposeRule], places: Places
) -> tuple[OutstationParts, list[Problem]]:
    """The points of the outstation that `rules` are about, and those that cannot be."""
    problems: list[Problem] = []
    shown: dict[int, ServedPoint] = {}  # by identity of what is exposed
    taken: dict[PointAddress, ExposedPoint] = {}
    for one in (one for rule in rules for one in rule.points):
        if one.point.name not in places:
            continue  # its device has a fault of its own
        problems += _type_problems(one)
        at = _exposed(one).at
        first = taken.setdefault(at, one)
        if first is not one:
            found = f"{one.point.name} at {at}, where {first.point.name} is already"
            problems.append(Problem((*one.path, "at"), found, "an index of its own, or stride for a pattern"))
        shown[id(one)] = _shown(site, one, *places[one.point.name])
    notes = [
        _note(one, shown[id(one.exposed)], *places[one.point.name])
        for one in noted_of(rules)
        if id(one.exposed) in shown
    ]
    points = tuple(shown.values())
    parts = OutstationParts(
        name=name,
        local=local,
        shown=points,
        notes=tuple(notes),
        says=_attributes(site, points),
        files={file: Path(path) for rule in rules for file, path in exposure_of(rule).files.items()},
    )
    return parts, problems


def _shown(site: Site, one: ExposedPoint, layout: Layout, column: int) -> ServedPoint:
    model, point = _exposed(one), one.point
    family, index = model.at.family, model.at.index
    device = site.devices.get(point.device)
    tag = None if device is None or point.tag not in device.tags else device.tags[point.tag].model
    return ServedPoint(
        point=point,
        layout=layout,
        column=column,
        family=family,
        index=index,
        variation=model.variation or favourite(family.static, point.type),
        event_variation=model.event_variation or favourite(family.events, point.type),
        event_class=model.own_class,
        deadband=model.event_deadband,
        only_last=model.events == "last",
        scale=model.scale,
        has_native=isinstance(tag, Dnp3Tag) and tag.at.family.flags is family.flags,
        is_tally=isinstance(tag, TallyTag),
        is_writable=model.write,
        needs_select=model.select,
        takes_pulse=model.pulse,
    )


def _note(noted: NotedEvent, of: ServedPoint, layout: Layout, column: int) -> Note:
    """Its events look like those of the point, but for their group."""
    family = FAMILIES["fctr"] if noted.note == FROZEN else COMMANDS[of.family.key]
    variation = of.event_variation if noted.note == FROZEN else favourite(family.events, of.point.type)
    shown = ServedPoint(
        point=noted.point,
        layout=layout,
        column=column,
        family=family,
        index=of.index,
        variation=0,
        event_variation=variation,
        event_class=_exposed(noted.exposed).class_of(noted.note),
        scale=of.scale,
        has_native=of.has_native,
        is_tally=of.is_tally,
    )
    return Note(noted.note, of, shown)


def _type_problems(one: ExposedPoint) -> Iterable[Problem]:
    family, kind = _exposed(one).at.family, one.point.type
    found = f"{one.point.name}, a {kind.value}, as {family}"
    if (kind in _TEXTS) is not (family.key == "os"):
        expected = "os: for text" if kind in _TEXTS else "bi:, ai: or another kind: os has text"
        yield Problem((*one.path, "at"), found, expected)
    elif kind is ValueType.FLOAT and family.key in _STATES | _COUNTERS:
        yield Problem((*one.path, "at"), found, "ai: for a number with fractions")
    elif kind is ValueType.BOOL and family.key not in _STATES:
        yield Problem((*one.path, "at"), found, "bi:, dbi: or bo: for a state")


def _attributes(site: Site, shown: Sequence[ServedPoint]) -> dict[int, Value]:
    """Who we are, and how many points there are."""
    try:
        revision = version(_PACKAGE)
    except PackageNotFoundError:  # run from a source tree that was never installed
        revision = "source"
    says: dict[int, Value] = {252: _PRODUCT, 250: _PRODUCT, 242: revision, 247: site.name}
    if site.site:
        says[245] = site.site
    for key, (count, last) in _COUNTS.items():
        indexes = [one.index for one in shown if one.family.key == key]
        says |= {count: len(indexes), last: max(indexes)} if indexes else {count: 0}
    return {
        number: value.encode()[:_ATTRIBUTE_MAX].decode(errors="ignore") if isinstance(value, str) else value
        for number, value in says.items()
    }


def _exposed(one: ExposedPoint) -> Dnp3Exposed:
    assert isinstance(one.model, Dnp3Exposed)
    return one.model


def exposure_of(rule: ExposeRule) -> Dnp3Exposure:
    """The model of an entry."""
    assert isinstance(rule.model, Dnp3Exposure)
    return rule.model
