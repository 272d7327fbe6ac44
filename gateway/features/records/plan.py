"""Binds the records to the compiled layouts, and describes them for `gateway points` and `explain`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple, cast

import msgspec

from gateway.config.load import ConfigErrors
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.site import Site
from gateway.core.driver import CompiledLink, MessageLink
from gateway.core.errors import Problem
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Layout, Point
from gateway.features.records.config import RecordSpec, RecordsSpec
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.partial_layouts import message_layouts
from gateway.pipeline.plan.planners import PlanInput, Planner


class Column(NamedTuple):
    """The position of a tag."""

    layout: Layout
    number: int

    @property
    def point(self) -> Point:
        """The tag's point."""
        return self.layout.points[self.number]

    @property
    def key(self) -> str:
        """The tag's name, type and unit, under which a value is saved."""
        point = self.point
        return f"{point.name} {point.type.value} {point.unit}"


class Source(msgspec.Struct, frozen=True):
    """A tag, and the device tags that must be read to refresh it: itself, its inputs, or none."""

    column: Column
    reads: tuple[Column, ...]


class RecordPlan(msgspec.Struct, frozen=True, kw_only=True):
    """A record with the positions of its tags. It is equal after a reload if their links kept running."""

    spec: RecordSpec
    layout: Layout
    trigger: Source
    trigger_key: tuple[str, str, str]  # the identity, station and address of the trigger
    acknowledge: Source | None
    failure: Column | None
    handshake: str  # identifies `acknowledge` by its address, so that it survives a rename
    within_ns: int  # the time in which the device shows a write to `acknowledge`; 0 without that tag
    fields: tuple[Source, ...]  # in the order of `layout`
    pushed: frozenset[Layout]  # the layouts of its device tags that arrive in messages
    lasting: frozenset[Layout]  # those of them whose messages omit unchanged values
    is_from_messages: bool  # only messages change the trigger
    is_from_lines: bool  # only text devices do, which cannot report `comm-lost` themselves

    @property
    def trigger_identity(self) -> str:
        """A text that is equal for two plans if the last level of one applies to the other."""
        kind = "message" if self.spec.on == "message" else self.spec.is_on_rise  # as in saved states
        return repr((*self.trigger_key, kind, self.trigger.column.point.type.value))


def plan_records(compiled: CompiledSite) -> tuple[RecordPlan, ...] | None:
    """Return the plans of a site's records, or None if it has none."""
    section = compiled.site.section(RecordsSpec)
    if section is None:
        return None
    sources, layouts = _Sources(compiled), {layout.device: layout for layout in compiled.supplied}
    points = FieldPoints(compiled.site)
    links = compiled.links.values()
    pushed = message_layouts(links)
    lasting = message_layouts(link for link in links if getattr(link, "reports_current_values", False))
    causes = {point.shown.point.name: point.sources for point in compiled.virtual.points}

    def plan(spec: RecordSpec) -> RecordPlan:
        trigger = sources.find(spec.trigger)
        acknowledge = sources.find(spec.acknowledge) if spec.acknowledge else None
        fields = tuple([sources.find(field.source, is_read=field.is_read) for field in spec.fields])
        tags = (trigger, acknowledge or trigger, *fields)
        read = frozenset(column.layout for source in tags for column in source.reads)
        is_pushed = bool(trigger.reads) and pushed.issuperset(
            causes.get(spec.trigger, [trigger.column.layout])
        )
        drivers = {compiled.site.devices[column.layout.device].driver for column in trigger.reads}
        return RecordPlan(
            spec=spec,
            layout=layouts[spec.name],
            trigger=trigger,
            trigger_key=_trigger_key(points, spec.trigger),
            acknowledge=acknowledge,
            failure=sources.find(spec.failure).column if spec.failure else None,
            handshake=_handshake(points, spec.acknowledge) if spec.acknowledge else "",
            within_ns=_within_ns(compiled.site, spec.acknowledge) if spec.acknowledge else 0,
            fields=fields,
            pushed=read & pushed,
            lasting=read & lasting,
            is_from_messages=is_pushed,
            is_from_lines=drivers == {"text"},
        )

    return tuple(map(plan, section.records))


def _within_ns(site: Site, name: str) -> int:
    device, _, tag = name.partition("/")
    write = site.devices[device].tags[tag].model.write
    assert write is not None, name  # validation requires a writable tag
    return write.within_ns


def _handshake(points: FieldPoints, name: str) -> str:
    identity, station, address = _trigger_key(points, name)
    return f"{station} {address}" if address else identity


def _trigger_key(points: FieldPoints, name: str) -> tuple[str, str, str]:
    identity, place = points.identity(name), points.of(name)
    return (identity, "", "") if place is None else (identity, place.station, place.address)


class _Sources:
    """Finds tags and the device tags from which they are calculated."""

    def __init__(self, compiled: CompiledSite) -> None:
        self._index: Final = LayoutIndex(compiled.layouts)
        self._read: Final = {layout for link in compiled.links.values() for layout in link.layouts}
        self._inputs: Final = {
            point.shown.point.name: [source.tag for source in point.inputs]
            for point in compiled.virtual.points
        }

    def find(self, name: str, *, is_read: bool = True) -> Source:
        reads: list[Column] = []
        waiting, seen = [name] if is_read else [], {name}
        while waiting:
            current = waiting.pop()
            if (column := self._column(current)).layout in self._read:
                reads.append(column)
            inputs = [tag for tag in self._inputs.get(current, ()) if tag not in seen]
            seen.update(inputs)
            waiting += inputs
        return Source(self._column(name), tuple(reads))

    def _column(self, name: str) -> Column:
        location = self._index.find_point(name)
        assert location is not None, name  # the names were validated against the same site
        return Column(*location)


def _columns(site: Site) -> Mapping[str, Mapping[str, str]]:
    """Return the column `record`, which has each tag's roles in the records."""
    section = site.section(RecordsSpec)
    roles: dict[str, list[str]] = {}
    for spec in () if section is None else section.records:
        roles.setdefault(spec.trigger, []).append(f"triggers {spec.name} when it {spec.verb}")
        if spec.acknowledge:
            roles.setdefault(spec.acknowledge, []).append(f"acknowledges {spec.name}")
        if spec.failure:
            roles.setdefault(spec.failure, []).append(f"reports a failure of {spec.name}")
        for field in spec.fields:
            roles.setdefault(field.source, []).append(f"→ {spec.name}/{field.name} {spec.condition}")
    return {"record": {name: "; ".join(texts) for name, texts in roles.items()}} if roles else {}


def _check_message_triggers(compiled: PlanInput) -> None:
    """Raise `ConfigErrors` for an `on: message` that can never fire. Only the compiled links show that."""
    site, section = compiled.site, compiled.site.section(RecordsSpec)
    specs = [spec for spec in section.records if spec.on == "message"] if section else []
    if not specs:
        return
    links = [cast("CompiledLink", link) for link in compiled.links if isinstance(link, MessageLink)]
    pushed = LayoutIndex(list(message_layouts(links)))
    problems = [
        Problem(
            (*site.devices[spec.name].path, "trigger"),
            f"{spec.trigger}, which does not arrive in messages",
            "a field of a text, MQTT, webhook or Sparkplug device, or on: rise or change",
        )
        for spec in specs
        if pushed.find_point(spec.trigger) is None
    ]
    if problems:
        raise ConfigErrors(site.located(problems))


PLANNER: Final = Planner(plan=_check_message_triggers, columns=_columns)
