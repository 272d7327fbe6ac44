"""From the configuration to what the alarm engine works with."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from gateway.config.alarms import AlarmCondition, DeviceAlarm, TagAlarm, deadband_of
from gateway.config.device_tags import tags_with
from gateway.config.site import DeviceSpec, Site, TagSpec
from gateway.config.tag import has_alarm
from gateway.config.values import duration_text
from gateway.core.alarms import FLOOD, SILENT, AlarmPriority, AlarmValue
from gateway.core.figures import exact
from gateway.core.point import Layout, Point, ValueType
from gateway.features.alarms.alarm import AlarmSpec, Limit, Rate, Silence, State
from gateway.features.alarms.config import alarms_of
from gateway.features.alarms.silence import Source
from gateway.pipeline.flow.image import stale_after_ns

_SAYS_NOTHING: Final = AlarmCondition.model_validate({})


class PlannedLayout(msgspec.Struct, frozen=True):
    """The alarms of one layout: those of `columns[place]` are `specs[place]`."""

    layout: Layout
    columns: tuple[int, ...]
    specs: tuple[tuple[AlarmSpec, ...], ...]


class PlannedSilence(msgspec.Struct, frozen=True):
    """A device or a tag that is watched, and what shows that it is there."""

    spec: AlarmSpec
    sources: tuple[Source, ...]


class AlarmPlan(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that a configuration says of alarms."""

    gateway: str
    flood: int  # more new alarms than this in ten minutes; 0: never
    shelve_max_ns: int
    layouts: tuple[PlannedLayout, ...]
    silences: tuple[PlannedSilence, ...]
    fault_devices: frozenset[str]  # that report faults of their own
    events: Layout | None  # where changes are kept for uplinks; None if none is sent

    @property
    def flood_spec(self) -> AlarmSpec:
        """What tells of a flood."""
        text = f"more than {self.flood} new alarms within ten minutes"
        return AlarmSpec(source=self.gateway, condition=FLOOD, priority=AlarmPriority.HIGH, text=text)

    def specs(self) -> Iterator[AlarmSpec]:
        """Of every alarm."""
        if self.flood:
            yield self.flood_spec
        for one in self.layouts:
            for own in one.specs:
                yield from own
        yield from (one.spec for one in self.silences)


def compile_alarms(
    site: Site,
    devices: Iterable[DeviceSpec],
    layouts: Sequence[Layout],
    reporting: Iterable[str],
    events: Layout | None,
) -> AlarmPlan:
    """`devices`: those with alarms. `reporting`: names of those that report faults of their own."""
    watched = {device.name: device for device in devices}
    own: dict[str, list[Layout]] = {name: [] for name in watched}
    for layout in layouts:
        if layout.device in own:
            own[layout.device].append(layout)
    planned: list[PlannedLayout] = []
    silences: list[PlannedSilence] = []
    for name, device in watched.items():
        sources = [Source(layout, None, _old_after_ns(site, layout)) for layout in own[name]]
        if device.model.alarm is not None and sources:
            silences.append(PlannedSilence(_silence(name, "", device.model.alarm), tuple(sources)))
        for source in sources:
            columns, specs = _of_layout(device, source.layout)
            if columns:
                planned.append(PlannedLayout(source.layout, columns, specs))
            silences.extend(_silent_tags(device, source))
    section = alarms_of(site).section
    return AlarmPlan(
        gateway=site.name,
        flood=section.flood,
        shelve_max_ns=section.shelve_max_ns,
        layouts=tuple(planned),
        silences=tuple(silences),
        fault_devices=frozenset(reporting),
        events=events,
    )


def _old_after_ns(site: Site, layout: Layout) -> int | None:
    scan = site.scans.get(layout.scan)
    return None if scan is None else stale_after_ns(scan.every_ns)


def _of_layout(
    device: DeviceSpec, layout: Layout
) -> tuple[tuple[int, ...], tuple[tuple[AlarmSpec, ...], ...]]:
    found: list[tuple[int, tuple[AlarmSpec, ...]]] = []
    alarmed = tags_with(device.tags, has_alarm)
    for name, column in layout.index.items():
        tag = alarmed.get(name)
        if tag is not None and tag.model.alarm is not None:
            specs = tuple(_of_tag(tag, tag.model.alarm))
            if specs:
                found.append((column, specs))
    return tuple([column for column, _ in found]), tuple([specs for _, specs in found])


def _silent_tags(device: DeviceSpec, source: Source) -> Iterator[PlannedSilence]:
    alarmed = tags_with(device.tags, has_alarm)
    for name, column in source.layout.index.items():
        tag = alarmed.get(name)
        alarm = None if tag is None else tag.model.alarm
        if tag is not None and alarm is not None and alarm.silent_ns is not None:
            place = Source(source.layout, column, source.old_after_ns)
            yield PlannedSilence(_silence(tag.point.name, tag.model.description, alarm), (place,))


def _of_tag(tag: TagSpec, alarm: TagAlarm) -> Iterator[AlarmSpec]:
    """All but that for silence."""
    point, about = tag.point, tag.model.description or tag.point.name
    size, unit = deadband_of(alarm.deadband, tag.model.range), point.unit
    for condition, one in alarm.limits():
        is_above = condition.startswith("high")
        check = Limit(
            at=one.limit, clears_at=one.limit - size if is_above else one.limit + size, is_above=is_above
        )
        words = f"{'above' if is_above else 'below'} {exact(one.limit)} {unit}".rstrip()
        yield _spec(point, condition, alarm, one, check, f"{about} {words}")
    if alarm.rate is not None:
        rate = Rate(limit=alarm.rate.limit, over_ns=alarm.rate.over_ns)
        amount = f"{exact(rate.limit)} {unit}".rstrip()
        words = f"changes by more than {amount} in {duration_text(rate.over_ns)}"
        yield _spec(point, "rate", alarm, alarm.rate, rate, f"{about} {words}")
    if alarm.when is not None:
        state = _state(tag, alarm.when)
        is_said = alarm.when == (True,) and tag.model.description  # such as: Door open
        words = "" if is_said else f" is {' or '.join(map(_word, alarm.when))}"
        yield _spec(point, "state", alarm, None, state, f"{about}{words}")


def _spec(
    point: Point,
    condition: str,
    alarm: TagAlarm,
    own: AlarmCondition | None,
    check: Limit | Rate | State,
    usual: str,
) -> AlarmSpec:
    """`own`: what the condition says otherwise than its alarm. `usual`: the text without one."""
    own = own or _SAYS_NOTHING
    return AlarmSpec(
        source=point.name,
        condition=condition,
        check=check,
        priority=AlarmPriority[(own.priority or alarm.priority).upper()],
        text=own.text or alarm.text or usual,
        unit=point.unit,
        group=f"{point.device}/{alarm.group}" if alarm.group else "",
        latch=alarm.latch if own.latch is None else own.latch,
        on_delay_ns=alarm.on_delay_ns if own.on_delay_ns is None else own.on_delay_ns,
        off_delay_ns=alarm.off_delay_ns if own.off_delay_ns is None else own.off_delay_ns,
    )


def _silence(source: str, about: str, alarm: DeviceAlarm | TagAlarm) -> AlarmSpec:
    assert alarm.silent_ns is not None
    device = source.partition("/")[0]
    return AlarmSpec(
        source=source,
        condition=SILENT,
        check=Silence(after_ns=alarm.silent_ns),
        priority=AlarmPriority[alarm.priority.upper()],
        text=alarm.text or f"{about or source}: no value for {duration_text(alarm.silent_ns)}",
        group=f"{device}/{alarm.group}" if alarm.group else "",
        latch=alarm.latch,
    )


def _state(tag: TagSpec, wanted: Iterable[AlarmValue]) -> State:
    """Names of `enum` and `flags` as the numbers that stand for them."""
    kind = tag.point.type
    labels = {text: value for value, text in tag.point.labels}
    flags = {text: 1 << bit for bit, text in tag.point.flags}
    values: list[AlarmValue] = []
    bits = 0
    for one in wanted:
        if isinstance(one, str) and one in flags:
            bits |= flags[one]
        elif isinstance(one, str) and kind is not ValueType.STRING:
            values.append(bool(labels[one]) if kind is ValueType.BOOL else labels[one])
        else:
            values.append(one)
    return State(values=tuple(values), bits=bits)


def _word(value: AlarmValue) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
