"""Describes the configured alarms of one tag, and who is notified of each."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.keys.alarms import LIMITS
from gateway.config.site import Site
from gateway.config.values import duration_text
from gateway.core.alarms import SILENT, Alarms, AlarmState
from gateway.features.alarms.history_views import AlarmChangeView
from gateway.features.alarms.payloads import AlarmView, RecipientStatus, alarm_view
from gateway.features.alarms.saving.action_log import LoggedAction

if TYPE_CHECKING:  # imported only for a site with a `notify` section
    from gateway.features.alarms.notifications.config import Recipient
    from gateway.features.alarms.notifications.coverage import AlarmFilter

_CONDITIONS: Final = (*reversed(LIMITS), "rate", "state", SILENT)


class NotifiedRecipient(msgspec.Struct, frozen=True, kw_only=True):
    """A recipient whose filter accepts an alarm."""

    name: str
    by: str  # mail, webhook or mqtt
    when: str = ""  # its delay, days and hours, if it has any
    fault: str = ""  # the error, if the last delivery failed


class TagAlarmView(msgspec.Struct, frozen=True, kw_only=True):
    """A configured alarm, in any state, with its recipients."""

    alarm: AlarmView
    recipients: tuple[NotifiedRecipient, ...] = ()
    reason: str = ""  # why there are no recipients


class TagAlarms(msgspec.Struct, frozen=True, kw_only=True):
    """The alarms of a tag: its limits from the highest to the lowest, then the other conditions."""

    alarms: tuple[TagAlarmView, ...]
    # the latest events of the tag's alarms, newest first
    changes: tuple[AlarmChangeView, ...] = ()
    actions: tuple[LoggedAction, ...] = ()


def tag_alarms(source: str, alarms: Alarms, site: Site, statuses: Sequence[RecipientStatus]) -> TagAlarms:
    """Describe the alarms of the tag `source`. `statuses` are those of the running recipients."""
    states = filter(None, (alarms.find(f"{source}:{condition}") for condition in _CONDITIONS))
    recipients, faults = _recipients(site), {status.name: status.fault for status in statuses}
    return TagAlarms(alarms=tuple(_describe(state, recipients, faults) for state in states))


def _recipients(site: Site) -> list[tuple[str, Recipient, AlarmFilter]]:
    if "notify" not in site.sections:
        return []
    from gateway.features.alarms.notifications.config import NotifySpec
    from gateway.features.alarms.notifications.coverage import AlarmFilter

    notify = site.section(NotifySpec)
    configured = {} if notify is None else notify.to
    return [(name, recipient, AlarmFilter(recipient)) for name, recipient in configured.items()]


def _describe(
    state: AlarmState, recipients: Sequence[tuple[str, Recipient, AlarmFilter]], errors: Mapping[str, str]
) -> TagAlarmView:
    notified = tuple(
        NotifiedRecipient(
            name=name,
            by=recipient.channels[0],
            when=_schedule_text(recipient),
            fault=errors.get(name, "the notification service is not running"),
        )
        for name, recipient, rule in recipients
        if rule.accepts(state.source, state.priority)
    )
    covering = [(rule.min_priority, name) for name, _, rule in recipients if rule.covers(state.source)]
    if state.is_silenced_by_operator:
        reason = f"the alarm is {'out of service' if state.is_out_of_service else 'shelved'}"
    elif notified:
        return TagAlarmView(alarm=alarm_view(state), recipients=notified)
    elif covering:
        lowest, name = min(covering)
        reason = (
            f"the priority is {state.priority.name.lower()}, "
            f"and the recipient {name} gets only {lowest.name.lower()} and above"
        )
    else:
        reason = "no recipient matches this tag" if recipients else "no recipient is configured"
    return TagAlarmView(alarm=alarm_view(state), reason=reason)


def _schedule_text(recipient: Recipient) -> str:
    """Format a recipient's delay, days and hours: `after 10m, Mon Tue, 06:00-18:00`."""
    hours = () if recipient.hours is None else (recipient.hours.begin, recipient.hours.end)
    parts = (
        f"after {duration_text(recipient.after_ns)}" if recipient.after_ns else "",
        " ".join(day[:3].capitalize() for day in recipient.days),
        "-".join(f"{minute // 60:02}:{minute % 60:02}" for minute in hours),
    )
    return ", ".join(filter(None, parts))
