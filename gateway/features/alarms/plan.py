"""Compiles the configuration into the plan that the alarm engine runs."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from gateway.config.keys.alarms import AlarmCondition, DeviceAlarm, TagAlarm, absolute_deadband
from gateway.config.model import uid_of
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.outlines import outline_of
from gateway.config.site import DeviceSpec, Site, TagSpec
from gateway.config.tag import has_alarm
from gateway.config.tags.device_tags import filter_tags
from gateway.config.values import duration_text
from gateway.core.aggregates.time_spans import GapEffect
from gateway.core.alarms import FLOOD, SILENT, AlarmPriority, AlarmValue, link_source, uplink_source
from gateway.core.formatting import exact
from gateway.core.point import Layout, Point
from gateway.features.alarms.config import ActiveListSpec, alarms_section
from gateway.features.alarms.evaluation.alarm import AlarmSpec, Limit, NoData, Rate, State
from gateway.features.alarms.evaluation.no_data import Source
from gateway.pipeline.flow.values.image import stale_after_ns

_NO_OVERRIDES: Final = AlarmCondition.model_validate({})


class PlannedLayout(msgspec.Struct, frozen=True):
    """The alarms of one layout. `specs[i]` holds the alarms of column `columns[i]`."""

    layout: Layout
    columns: tuple[int, ...]
    specs: tuple[tuple[AlarmSpec, ...], ...]


class PlannedNoData(msgspec.Struct, frozen=True):
    """A no-data alarm for a device or tag, and the sources whose values show that it is alive."""

    spec: AlarmSpec
    sources: tuple[Source, ...]


class AlarmPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The compiled alarm configuration."""

    gateway: str
    flood: int  # a flood is more new alarms than this in ten minutes; 0 disables detection
    shelve_max_ns: int
    layouts: tuple[PlannedLayout, ...]
    silences: tuple[PlannedNoData, ...]
    fault_devices: frozenset[str]  # sources that report their own faults
    linked_devices: frozenset[str] = frozenset()  # devices that have a connection alarm
    events: Layout | None  # journal layout for published alarm changes; None if none are published
    points: FieldPoints
    components: Mapping[str, str]  # identities of the links and uplinks that have a `uid`, by alarm source
    selections: dict[str, list[str]]  # the `match` of each publish rule, by its destination
    receivers: dict[str, str] = {}  # the uplink of each `AlarmRule.receiver`
    active_lists: tuple[ActiveListSpec, ...] = ()
    may_run_unrecorded: bool = False  # a run on a failed disk can publish alarms and leave no trace

    @property
    def flood_spec(self) -> AlarmSpec:
        """The definition of the alarm that indicates a flood."""
        text = f"more than {self.flood} new alarms within ten minutes"
        return AlarmSpec(source=self.gateway, condition=FLOOD, priority=AlarmPriority.HIGH, text=text)

    def specs(self) -> Iterator[AlarmSpec]:
        """Yield the definition of every configured alarm."""
        if self.flood:
            yield self.flood_spec
        for planned in self.layouts:
            for column_specs in planned.specs:
                yield from column_specs
        yield from (planned.spec for planned in self.silences)


def compile_alarms(
    site: Site,
    devices: Iterable[DeviceSpec],
    layouts: Sequence[Layout],
    reporting: Iterable[str],
    events: Layout | None,
    *,
    linked: Iterable[str] = (),
    gap_of: Callable[[str], GapEffect] | None = None,
    quality_aware: frozenset[str] = frozenset(),
    messages: Collection[Layout] = (),
) -> AlarmPlan:
    """Build the alarm plan.

    `devices` have configured alarms; `reporting` names those that report their own faults, and `linked`
    those with a connection alarm. `gap_of` is needed if the site has time windows.
    `quality_aware` is that of the `VirtualPlan`. The values of the layouts in `messages` arrive in messages.
    """
    watched = {device.name: device for device in devices}
    layouts_by_device: dict[str, list[Layout]] = {name: [] for name in watched}
    for layout in layouts:
        if layout.device in layouts_by_device:
            layouts_by_device[layout.device].append(layout)
    planned: list[PlannedLayout] = []
    silences: list[PlannedNoData] = []
    for name, device in watched.items():
        sources = [
            Source(
                layout,
                None,
                _stale_after_ns(site, layout),
                is_disabled=not device.is_enabled,
                is_sent_unasked=layout in messages and _is_sent_unasked(device, layout),
            )
            for layout in layouts_by_device[name]
        ]
        if device.model.alarm is not None and sources:
            # a test of quality has a value while the device is silent
            read = [source for source in sources if not _has_only(source.layout, quality_aware)] or sources
            read = [source for source in read if source.is_sent_unasked] or read  # results outlast the values
            silences.append(PlannedNoData(_no_data_spec(name, "", device.model.alarm), tuple(read)))
        for source in sources:
            columns, specs = _layout_specs(device, source.layout)
            if gap_of is not None:
                specs = tuple(
                    tuple(msgspec.structs.replace(spec, gap=gap_of(spec.source)) for spec in column)
                    for column in specs
                )
            if quality_aware:
                specs = tuple(
                    tuple(
                        msgspec.structs.replace(spec, is_quality_aware=spec.source in quality_aware)
                        for spec in column
                    )
                    for column in specs
                )
            if columns:
                planned.append(PlannedLayout(source.layout, columns, specs))
            silences.extend(_no_data_alarms_of_tags(device, source))
    section = alarms_section(site).section
    return AlarmPlan(
        gateway=site.name,
        flood=section.flood,
        shelve_max_ns=section.shelve_max_ns,
        layouts=tuple(planned),
        silences=tuple(silences),
        fault_devices=frozenset(reporting),
        linked_devices=frozenset(linked),
        events=events,
        points=FieldPoints(site),
        components=dict(_component_identities(site)),
        selections={rule.destination: list(rule.model.match) for rule in alarms_section(site).rules},
        receivers={rule.receiver: rule.uplink for rule in alarms_section(site).rules},
        active_lists=alarms_section(site).active_lists,
        may_run_unrecorded=site.journal.on_failure == "live_only",
    )


def _is_sent_unasked(device: DeviceSpec, layout: Layout) -> bool:
    """Return whether neither a request nor a protocol, such as Sparkplug, confirms unchanged values."""
    if getattr(device.model, "request", None) or getattr(device.model, "format", None) == "gateway":
        return False
    return any(tag.model.is_message_field for name, tag in device.tags.items() if name in layout.index)


def _has_only(layout: Layout, names: frozenset[str]) -> bool:
    return bool(names) and all(point.name in names for point in layout.points)


def _component_identities(site: Site) -> Iterator[tuple[str, str]]:
    for name, uplink in site.uplinks.items():
        if uid := uid_of(uplink.model):
            yield uplink_source(name), uplink_source(uid)
    for link in outline_of(site, ()).links:
        if link.uid:
            yield link_source(link.name), link_source(link.uid)


def _stale_after_ns(site: Site, layout: Layout) -> int | None:
    scan = site.scans.get(layout.scan)
    return None if scan is None else stale_after_ns(scan.every_ns)


def _layout_specs(
    device: DeviceSpec, layout: Layout
) -> tuple[tuple[int, ...], tuple[tuple[AlarmSpec, ...], ...]]:
    column_specs: list[tuple[int, tuple[AlarmSpec, ...]]] = []
    alarmed = filter_tags(device.tags, has_alarm)
    for name, column in layout.index.items():
        tag = alarmed.get(name)
        if tag is not None and tag.model.alarm is not None:
            specs = tuple(_tag_specs(tag, tag.model.alarm))
            if specs:
                column_specs.append((column, specs))
    return tuple([column for column, _ in column_specs]), tuple([specs for _, specs in column_specs])


def _no_data_alarms_of_tags(device: DeviceSpec, source: Source) -> Iterator[PlannedNoData]:
    alarmed = filter_tags(device.tags, has_alarm)
    for name, column in source.layout.index.items():
        tag = alarmed.get(name)
        alarm = None if tag is None else tag.model.alarm
        if tag is not None and alarm is not None and alarm.silent_ns is not None:
            tag_source = msgspec.structs.replace(source, column=column)
            yield PlannedNoData(_no_data_spec(tag.point.name, tag.model.description, alarm), (tag_source,))


def _tag_specs(tag: TagSpec, alarm: TagAlarm) -> Iterator[AlarmSpec]:
    """Yield the limit, rate and state alarms of a tag. The no-data alarm is planned separately."""
    point, about = tag.point, tag.model.description or tag.point.name
    size, unit = absolute_deadband(alarm.deadband, tag.model.range), point.unit
    for condition, threshold in alarm.limits():
        is_above = condition.startswith("high")
        check = Limit(
            at=threshold.limit,
            clears_at=_decimal_sum(threshold.limit, -size if is_above else size),
            is_above=is_above,
        )
        description = f"{'above' if is_above else 'below'} {exact(threshold.limit)} {unit}".rstrip()
        yield _spec(point, condition, alarm, threshold, check, f"{about} {description}")
    if alarm.rate is not None:
        rate = Rate(limit=alarm.rate.limit, over_ns=alarm.rate.over_ns)
        amount = f"{exact(rate.limit)} {unit}".rstrip()
        description = f"changes by more than {amount} in {duration_text(rate.over_ns)}"
        yield _spec(point, "rate", alarm, alarm.rate, rate, f"{about} {description}")
    if alarm.when is not None:
        values, bits = alarm.states(point)
        state = State(values=values, bits=bits)
        # a description such as "Door open" needs no suffix
        is_self_explanatory = alarm.when == (True,) and tag.model.description
        description = "" if is_self_explanatory else f" is {' or '.join(map(_format_value, alarm.when))}"
        yield _spec(point, "state", alarm, None, state, f"{about}{description}")


def _decimal_sum(limit: float, deadband: float) -> float:
    """Add the numbers as they were written: in binary, 0.3 - 0.1 is less than 0.2."""
    if not deadband:
        return limit
    from decimal import Decimal  # imported only when used

    return float(Decimal(repr(limit)) + Decimal(f"{deadband:.15g}"))


def _spec(
    point: Point,
    condition: str,
    alarm: TagAlarm,
    override: AlarmCondition | None,
    check: Limit | Rate | State,
    default_text: str,
) -> AlarmSpec:
    """Build an alarm definition.

    `override` holds the condition's overrides, and `default_text` is the default text.
    """
    override = override or _NO_OVERRIDES
    return AlarmSpec(
        source=point.name,
        condition=condition,
        check=check,
        priority=AlarmPriority[(override.priority or alarm.priority).upper()],
        text=override.text or alarm.text or default_text,
        unit=point.unit,
        group=f"{point.device}/{alarm.group}" if alarm.group else "",
        latch=alarm.latch if override.latch is None else override.latch,
        on_delay_ns=alarm.on_delay_ns if override.on_delay_ns is None else override.on_delay_ns,
        off_delay_ns=alarm.off_delay_ns if override.off_delay_ns is None else override.off_delay_ns,
    )


def _no_data_spec(source: str, about: str, alarm: DeviceAlarm | TagAlarm) -> AlarmSpec:
    assert alarm.silent_ns is not None
    device = source.partition("/")[0]
    return AlarmSpec(
        source=source,
        condition=SILENT,
        check=NoData(after_ns=alarm.silent_ns),
        priority=AlarmPriority[alarm.priority.upper()],
        text=alarm.text or f"{about or source}: no value for {duration_text(alarm.silent_ns)}",
        group=f"{device}/{alarm.group}" if alarm.group else "",
        latch=alarm.latch,
    )


def _format_value(value: AlarmValue) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
