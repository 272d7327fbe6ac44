"""A recipient's filter, and which alarms of a configuration pass the filter of any recipient."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from gateway.config.device_tags import tags_with
from gateway.config.site import Site
from gateway.config.tag import has_alarm
from gateway.core.alarms import FLOOD, SILENT, AlarmPriority, uplink_source
from gateway.core.errors import Problem
from gateway.features.alarms.config import alarms_of
from gateway.features.alarms.notifications.config import NotifySpec, Recipient
from gateway.pipeline.translate.match import Match

_NAMES_SHOWN: Final = 3


class AlarmFilter:
    """The `priority` and `match` of a recipient. Deliveries, tests and warnings all use this class."""

    def __init__(self, recipient: Recipient) -> None:
        self.least: Final = AlarmPriority[recipient.priority.upper()]
        self._match: Final = Match(recipient.match)

    def covers(self, source: str) -> bool:
        """Return whether `match` covers a `device/tag` or a device."""
        device, _, tag = source.partition("/")
        return self._match.covers(device, tag)

    def accepts(self, source: str, priority: AlarmPriority) -> bool:
        """Return whether the recipient is notified of such an alarm."""
        return priority >= self.least and self.covers(source)


class Coverage(msgspec.Struct, frozen=True, kw_only=True):
    """The result of passing all alarms of a configuration through all filters."""

    configured: int  # the number of alarms of tags and devices
    accepted: dict[str, int]  # how many of them each recipient gets
    unmatched: dict[str, Problem]  # by recipient: why it matches no alarm
    unreachable: tuple[Problem, ...]  # alarms that reach no recipient


class _Alarm(NamedTuple):
    source: str
    condition: str
    priority: AlarmPriority


def coverage_of(site: Site, fault_sources: Iterable[str]) -> Coverage:
    """Compute the coverage of a site with a `notify` section. `fault_sources`: as in `FaultSources`."""
    notify = site.section(NotifySpec)
    assert notify is not None
    filters = {name: AlarmFilter(recipient) for name, recipient in notify.to.items()}
    alarms = list(_configured_alarms(site))
    accepted = {
        name: [alarm for alarm in alarms if own.accepts(alarm.source, alarm.priority)]
        for name, own in filters.items()
    }
    reached = set().union(*accepted.values())
    missed = [alarm for alarm in alarms if alarm not in reached]
    reported = list(_reported_alarms(site, fault_sources))
    unmatched = {
        name: problem
        for name, own in filters.items()
        if not accepted[name] and (problem := _unmatched(name, own, missed, reported)) is not None
    }
    # Of the system alarms, only this one means that data has stopped and is below the default `priority`.
    uplinks = [_Alarm(uplink_source(name), "line down", AlarmPriority.MEDIUM) for name in site.uplinks]
    if alarms_of(site).section.own:
        missed += [
            uplink
            for uplink in uplinks
            if not any(rule.accepts(uplink.source, uplink.priority) for rule in filters.values())
        ]
    return Coverage(
        configured=len(alarms),
        accepted={name: len(own) for name, own in accepted.items()},
        unmatched=unmatched,
        unreachable=tuple(_unreachable(missed, list(filters.values()))),
    )


def _configured_alarms(site: Site) -> Iterator[_Alarm]:
    for device in site.devices.values():
        if device.model.alarm is not None:
            yield _Alarm(device.name, SILENT, AlarmPriority[device.model.alarm.priority.upper()])
        for tag in tags_with(device.tags, has_alarm).values():
            for condition, priority in () if tag.model.alarm is None else tag.model.alarm.conditions():
                yield _Alarm(tag.point.name, condition, AlarmPriority[priority.upper()])


def _reported_alarms(site: Site, fault_sources: Iterable[str]) -> Iterator[_Alarm]:
    """Yield a stand-in with the highest possible priority for each source of system alarms and faults."""
    yield _Alarm(site.name, FLOOD, AlarmPriority.HIGH)
    for source in fault_sources:
        can_be_urgent = source == site.name or source in site.devices
        yield _Alarm(source, "", AlarmPriority.URGENT if can_be_urgent else AlarmPriority.HIGH)


def _unmatched(
    name: str, own: AlarmFilter, missed: Sequence[_Alarm], reported: Sequence[_Alarm]
) -> Problem | None:
    """Explain a recipient that gets no configured alarm, unless it is plausibly meant for the others."""
    path, least = ("notify", "to", name), own.least.name.lower()
    below = [one for one in missed if own.covers(one.source)]
    if below:
        highest = max(one.priority for one in below).name.lower()
        found = f"recipient {name} with priority {least}, which matches no alarm of a tag or device"
        return Problem((*path, "priority"), found, f"priority: {highest}, or alarms with priority: {least}")
    if any(own.accepts(one.source, one.priority) for one in reported):
        return None
    found = f"recipient {name}, which matches no alarm"
    return Problem((*path, "match"), found, f"a match that covers an alarm with priority {least} or higher")


def _unreachable(missed: Sequence[_Alarm], filters: Sequence[AlarmFilter]) -> Iterator[Problem]:
    groups: dict[tuple[AlarmPriority, bool], list[str]] = {}
    for one in missed:
        is_covered = any(own.covers(one.source) for own in filters)
        groups.setdefault((one.priority, is_covered), []).append(f"{one.source}:{one.condition}")
    for (priority, is_covered), names in sorted(groups.items(), reverse=True):
        word, more = priority.name.lower(), len(names) - _NAMES_SHOWN
        listed = ", ".join(names[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
        count = "1 alarm" if len(names) == 1 else f"{len(names)} alarms"
        found = f"{count} with priority {word} that can reach no recipient ({listed})"
        expected = f"a recipient with priority: {word}" + ("" if is_covered else " and a match for the alarm")
        yield Problem(("notify", "to"), found, expected)
