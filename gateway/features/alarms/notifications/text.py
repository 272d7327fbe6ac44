"""Formats the subject and body text of alarm notifications."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from gateway.core.alarms import REMOVED_COMMENT
from gateway.core.formatting import exact, zoned_time
from gateway.features.alarms.notifications.outbox import NotificationEntry, worst_first

SUBJECT_CHARACTERS_MAX: Final = 150
_PREFIXES: Final = {"new": "", "reminder": "Reminder: ", "over": "Cleared: "}


class Sender(msgspec.Struct, frozen=True, kw_only=True):
    """The gateway that sends a notification, with the time zone and console URL for its text."""

    gateway: str
    site: str
    zone: datetime.tzinfo
    console: str  # URL of the console; empty if none is configured


def subject(sender: Sender, entries: Sequence[NotificationEntry]) -> str:
    """Return the subject line: the gateway's name, the most urgent alarm and the number of others."""
    first = worst_first(entries)[0]
    others = f" and {len(entries) - 1} more" if len(entries) > 1 else ""
    text = f"[{sender.gateway}] {_PREFIXES[first.what]}{first.alarm.text or first.alarm.name}{others}"
    return sanitise(text)[:SUBJECT_CHARACTERS_MAX]


def body(sender: Sender, entries: Sequence[NotificationEntry], *, more: int) -> str:
    """Return the body text, most urgent alarm first. `more` is the number of entries in later messages."""
    lines = [line for entry in worst_first(entries) for line in _entry_lines(sender, entry)]
    if more:
        lines += [f"… and {more} more alarms in the following messages."]
    origin = f"{sender.gateway} at {sender.site}" if sender.site else sender.gateway
    lines += ["--", f"Edge gateway {sanitise(origin)}"]
    if sender.console:
        lines += [f"{sender.console}/alarms"]
    return "\n".join(lines) + "\n"


def _entry_lines(sender: Sender, entry: NotificationEntry) -> Iterator[str]:
    alarm = entry.alarm
    yield sanitise(f"{alarm.priority.upper()}  {_PREFIXES[entry.what]}{alarm.text or alarm.name}")
    source = f"{alarm.device}/{alarm.tag}" if alarm.tag else alarm.device
    raised = alarm.value if alarm.onset_value is None else alarm.onset_value
    value = "" if raised is None else f" = {raised} {alarm.unit}".rstrip()
    limit = "" if alarm.limit is None else f", limit {exact(alarm.limit)}"
    yield sanitise(f"  {source}{value}{limit}")
    if alarm.since:
        yield f"  since {zoned_time(alarm.since, sender.zone)}"
    if entry.what == "over":
        yield f"  until {zoned_time(alarm.changed, sender.zone)}"
        if alarm.comment == REMOVED_COMMENT:
            yield "  removed from the configuration: the condition may still exist"
    elif alarm.state == "latched":
        yield "  latched: the condition has cleared, but the alarm must still be acknowledged"
    if entry.occurrences > 1:
        yield f"  raised {entry.occurrences} times since the last message"
    yield ""


def sanitise(text: str) -> str:
    """Replace newlines and control characters with spaces, because mail servers and terminals
    interpret them.
    """
    return "".join([character if character.isprintable() else " " for character in text])
