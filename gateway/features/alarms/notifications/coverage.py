"""Recipients' alarm filters, and an analysis of which configured alarms reach any recipient."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from gateway.config.site import Site
from gateway.config.tag import has_alarm
from gateway.config.tags.device_tags import filter_tags
from gateway.core.alarms import FLOOD, SILENT, AlarmPriority, uplink_source
from gateway.core.errors import Problem
from gateway.core.matching.tag_index import TagIndex
from gateway.features.alarms.config import alarms_section
from gateway.features.alarms.enabled import linked_devices
from gateway.features.alarms.notifications.config import NotifySpec, Recipient
from gateway.pipeline.translate.match import Match

_NAMES_SHOWN: Final = 3


class AlarmFilter:
    """The `priority` and `match` of a recipient. Deliveries, tests and warnings all use this class."""

    def __init__(self, recipient: Recipient) -> None:
        self.min_priority: Final = AlarmPriority[recipient.priority.upper()]
        self.match: Final = Match(recipient.match)

    def covers(self, source: str) -> bool:
        """Return whether `match` covers a `device/tag` or a device."""
        device, _, tag = source.partition("/")
        return self.match.covers(device, tag)

    def accepts(self, source: str, priority: AlarmPriority) -> bool:
        """Return whether the recipient is notified of an alarm with this source and priority."""
        return priority >= self.min_priority and self.covers(source)


class Coverage(msgspec.Struct, frozen=True, kw_only=True):
    """The result of passing all alarms of a configuration through all filters."""

    configured: int  # the number of configured tag and device alarms
    accepted: dict[str, int]  # how many of them each recipient gets
    unmatched: dict[str, Problem]  # by recipient: why it matches no alarm
    unreachable: tuple[Problem, ...]  # alarms that reach no recipient


class _Alarm(NamedTuple):
    source: str
    condition: str
    priority: AlarmPriority


class _AlarmIndex:
    """Alarms, indexed by the device and tag of their source."""

    def __init__(self, alarms: Iterable[_Alarm]) -> None:
        by_device: dict[str, list[_Alarm]] = {}
        for alarm in alarms:
            by_device.setdefault(alarm.source.partition("/")[0], []).append(alarm)
        self._groups: Final = list(by_device.values())
        self._index: Final = TagIndex(
            by_device.items(), names_of=lambda group: (alarm.source.partition("/")[2] for alarm in group)
        )

    def covered_by(self, alarm_filter: AlarmFilter) -> list[_Alarm]:
        """Return the alarms that the filter's `match` covers."""
        selected = self._index.select(alarm_filter.match.patterns)
        return [self._groups[group][column] for group, columns in selected for column in columns]

    def accepted_by(self, alarm_filter: AlarmFilter) -> list[_Alarm]:
        """Return the alarms that the filter accepts."""
        return [
            alarm for alarm in self.covered_by(alarm_filter) if alarm.priority >= alarm_filter.min_priority
        ]


def coverage_of(site: Site, fault_sources: Iterable[str]) -> Coverage:
    """Compute the coverage of a site with a `notify` section. For `fault_sources`, see `FaultSources`."""
    notify = site.section(NotifySpec)
    assert notify is not None
    filters = {name: AlarmFilter(recipient) for name, recipient in notify.to.items()}
    alarms = list(_configured_alarms(site))
    index = _AlarmIndex(alarms)
    accepted = {name: index.accepted_by(alarm_filter) for name, alarm_filter in filters.items()}
    reached = set().union(*accepted.values())
    missed = [alarm for alarm in alarms if alarm not in reached]
    missed_index, reported = _AlarmIndex(missed), _AlarmIndex(_reported_alarms(site, fault_sources))
    unmatched = {
        name: problem
        for name, alarm_filter in filters.items()
        if not accepted[name]
        and (problem := _unmatched_warning(name, alarm_filter, missed_index, reported)) is not None
    }
    # Of the system alarms, only this one means that data has stopped and is below the default `priority`.
    uplinks = [_Alarm(uplink_source(name), "line down", AlarmPriority.MEDIUM) for name in site.uplinks]
    if alarms_section(site).section.own:
        missed += [
            uplink
            for uplink in uplinks
            if not any(rule.accepts(uplink.source, uplink.priority) for rule in filters.values())
        ]
    return Coverage(
        configured=len(alarms),
        accepted={name: len(matched) for name, matched in accepted.items()},
        unmatched=unmatched,
        unreachable=tuple(_unreachable(missed, list(filters.values()))),
    )


def _configured_alarms(site: Site) -> Iterator[_Alarm]:
    for device in site.devices.values():
        if device.model.alarm is not None:
            yield _Alarm(device.name, SILENT, AlarmPriority[device.model.alarm.priority.upper()])
        for tag in filter_tags(device.tags, has_alarm).values():
            for condition, priority in () if tag.model.alarm is None else tag.model.alarm.conditions():
                yield _Alarm(tag.point.name, condition, AlarmPriority[priority.upper()])


def _reported_alarms(site: Site, fault_sources: Iterable[str]) -> Iterator[_Alarm]:
    """Yield a placeholder alarm with the highest possible priority for each source of system alarms and
    faults.
    """
    yield _Alarm(site.name, FLOOD, AlarmPriority.HIGH)
    yield from (_Alarm(device, "", AlarmPriority.HIGH) for device in linked_devices(site))
    for source in fault_sources:
        can_be_urgent = source == site.name or source in site.devices
        yield _Alarm(source, "", AlarmPriority.URGENT if can_be_urgent else AlarmPriority.HIGH)


def _unmatched_warning(
    name: str, alarm_filter: AlarmFilter, missed: _AlarmIndex, reported: _AlarmIndex
) -> Problem | None:
    """Return a warning about a recipient that gets no configured alarm.

    Return None if it is plausibly meant for system alarms or device faults.
    """
    path, least = ("notify", "to", name), alarm_filter.min_priority.name.lower()
    below = missed.covered_by(alarm_filter)
    if below:
        highest = max(alarm.priority for alarm in below).name.lower()
        description = f"recipient {name} with priority {least}, which matches no alarm of a tag or device"
        return Problem(
            (*path, "priority"), description, f"priority: {highest}, or alarms with priority: {least}"
        )
    if reported.accepted_by(alarm_filter):
        return None
    description = f"recipient {name}, which matches no alarm"
    return Problem(
        (*path, "match"), description, f"a match that covers an alarm with priority {least} or higher"
    )


def _unreachable(missed: Sequence[_Alarm], filters: Sequence[AlarmFilter]) -> Iterator[Problem]:
    groups: dict[tuple[AlarmPriority, bool], list[str]] = {}
    covered = set[_Alarm]().union(*map(_AlarmIndex(missed).covered_by, filters))
    for alarm in missed:
        is_covered = alarm in covered
        groups.setdefault((alarm.priority, is_covered), []).append(f"{alarm.source}:{alarm.condition}")
    for (priority, is_covered), names in sorted(groups.items(), reverse=True):
        priority_name, more = priority.name.lower(), len(names) - _NAMES_SHOWN
        listed = ", ".join(names[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
        count = "1 alarm" if len(names) == 1 else f"{len(names)} alarms"
        description = f"{count} with priority {priority_name} that can reach no recipient ({listed})"
        expected = f"a recipient with priority: {priority_name}" + (
            "" if is_covered else " and a match for the alarm"
        )
        yield Problem(("notify", "to"), description, expected)
