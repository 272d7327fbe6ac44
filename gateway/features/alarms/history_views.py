"""The events of the alarm history as the API and the CSV export show them."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Mapping
from datetime import datetime, tzinfo
from functools import cache
from typing import Final, TypeAlias

import msgspec

from gateway.core.alarms import AlarmPriority
from gateway.core.formatting import zoned_time
from gateway.features.alarms.saving.action_log import LoggedAction
from gateway.features.alarms.saving.history import AlarmChange, AlarmLog
from gateway.pipeline.plan.tables.spreadsheet import csv_table

# The newest changes, and the newest actions, in one response.
EVENTS_MAX: Final = 1000
TAG_EVENTS_MAX: Final = 10
_COLUMNS: Final = ("time", "alarm", "event", "by", "comment", "until", "priority", "text", "value", "unit")
_BOM: Final = "\ufeff".encode()  # without it, Excel decodes characters such as °C incorrectly
Labels: TypeAlias = Callable[[str], Mapping[int, str]]  # returns the labels of a tag's values


class AlarmChangeView(msgspec.Struct, frozen=True, kw_only=True):
    """A history record of an alarm being raised or clearing."""

    time_ms: int
    name: str
    active: bool
    priority: str
    text: str
    value: bool | int | float | str | None
    unit: str
    removed_while: str = ""  # the last state of an alarm that was removed from the configuration


def change_view(change: AlarmChange) -> AlarmChangeView:
    """Convert a stored change to its API representation."""
    fields = msgspec.structs.asdict(change)
    del fields["identity"]
    fields["priority"] = AlarmPriority(change.priority).name.lower()
    return AlarmChangeView(**fields)


def history_table(log: AlarmLog, zone: tzinfo, labels: Labels) -> bytes:
    """Return all events as CSV, oldest first."""
    events: list[list[AlarmChange | LoggedAction]] = [[*log.changes], [*log.actions]]
    labels = cache(labels)
    rows = (_row(event, zone, labels) for event in heapq.merge(*events, key=lambda event: event.time_ms))
    return _BOM + csv_table(_COLUMNS, rows)


def _row(event: AlarmChange | LoggedAction, zone: tzinfo, labels: Labels) -> list[str | float | None]:
    time = datetime.fromtimestamp(event.time_ms / 1000, zone).isoformat(sep=" ", timespec="milliseconds")
    if isinstance(event, LoggedAction):
        until = event.until and zoned_time(event.until, zone)
        return [time, event.name, event.did, event.by, event.comment, until, "", "", "", ""]
    kind = "removed" if event.removed_while else "raised" if event.active else "cleared"
    value = str(event.value).lower() if isinstance(event.value, bool) else event.value
    source, _, condition = event.name.partition(":")
    if condition == "state" and isinstance(event.value, int):
        value = labels(source).get(event.value, value)
    priority = AlarmPriority(event.priority).name.lower()
    return [time, event.name, kind, "", "", "", priority, event.text, value, event.unit]
