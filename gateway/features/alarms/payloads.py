"""Alarm requests and responses, shared by the API, the command line and uplink messages."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol, runtime_checkable

import msgspec

from gateway.api.query import (
    audit_name,
    parameters,
    parse_duration_parameter,
    printable_parameter,
)
from gateway.core.alarms import SILENCED, AlarmAction, AlarmPriority, AlarmState, AlarmValue
from gateway.core.formatting import rfc3339, rounded
from gateway.core.quality import describe

PATH: Final = "/v1/alarms"
NAMES_MAX: Final = 10_000
_KEYS: Final = ("do", "name", "why", "for", "by", "sequence")


class AlarmView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An alarm as it appears in API responses and published messages. Empty fields are omitted."""

    name: str  # device/tag:condition
    state: str  # active, acknowledged, cleared, latched, normal; shelved, out-of-service
    priority: str
    device: str
    tag: str = ""  # empty for a device alarm
    condition: str
    text: str = ""
    active: bool
    acknowledged: bool
    confirmed: bool
    first_out: bool = False
    suppressed: bool = False  # raised during an alarm flood
    value: AlarmValue = None  # the value at the last change
    onset_value: AlarmValue = None  # after the alarm has cleared: the value that raised it
    unit: str = ""
    limit: float | None = None
    quality: str
    device_time: str = ""  # timestamp of the value, if the device supplied one
    since: str = ""  # when the alarm was last raised
    changed: str
    shelved_until: str = ""
    comment: str = ""
    comment_by: str = ""  # the author of the comment
    by: str = ""  # who last acknowledged, shelved or otherwise acted on the alarm
    sequence: int  # increases with each change

    def value_text(self) -> str:
        """Format the value that raised the alarm, such as `96.2 %`. Return "" if there is none."""
        raised = self.value if self.onset_value is None else self.onset_value
        if raised is None:
            return ""
        value = rounded(raised) if isinstance(raised, float) else str(raised)
        if isinstance(raised, bool):
            value = value.lower()
        return f"{value} {self.unit}".rstrip()

    def notes(self) -> str:
        """Return the alarm's text, first-out mark, shelving, quality and comment as one line."""
        until = "also shelved until" if self.state == "out-of-service" else "until"
        notes = (
            self.text,
            "first out" if self.first_out else "",
            f"{until} {self.shelved_until}" if self.shelved_until else "",
            f"value is {self.quality}" if self.quality.startswith("bad") else "",
            f"{self.comment_by}: {self.comment}" if self.comment_by else self.comment,
        )
        return "; ".join(filter(None, notes))


class AlarmList(msgspec.Struct, frozen=True, kw_only=True):
    """The response to `GET`: the alarms by descending priority, then newest first."""

    alarms: tuple[AlarmView, ...]
    flood: bool = False  # an alarm flood is in progress: too many alarms were raised within ten minutes

    def split_silenced(self) -> tuple[list[AlarmView], list[AlarmView]]:
        """Split the list into the alarms that are not silenced and those that operators have silenced."""
        silenced = [alarm for alarm in self.alarms if alarm.state in SILENCED]
        return [alarm for alarm in self.alarms if alarm.state not in SILENCED], silenced


class AlarmsDone(msgspec.Struct, frozen=True, kw_only=True):
    """The response to `PUT`: the updated alarms and any rejections."""

    alarms: tuple[AlarmView, ...]
    refused: tuple[str, ...] = ()  # the reason for each alarm that was not changed


class AlarmCounts(msgspec.Struct, frozen=True, kw_only=True):
    """The alarm counts in `/v1/status`."""

    active: int = 0
    unacknowledged: int = 0
    urgent: int = 0  # urgent alarms that are active or unacknowledged
    shelved: int = 0
    out_of_service: int = 0
    flood: bool = False

    def summary_text(self) -> str:
        """Format the counts, such as `3 active, 2 unacknowledged, 1 urgent`. Return "" if these are all 0."""
        counts = (self.active, "active"), (self.unacknowledged, "unacknowledged"), (self.urgent, "urgent")
        return ", ".join(f"{count} {label}" for count, label in counts if count)


class RecipientStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The delivery status of a notification recipient."""

    name: str
    by: str  # mail, webhook or mqtt
    waiting: int
    sent_total: int
    last_sent: str | None = None
    fault: str = ""  # the error, if the last delivery failed
    warning: str = ""  # set if the recipient's filter matches no alarm


class NotificationWarnings(msgspec.Struct, frozen=True, kw_only=True):
    """The warnings of `gateway check` about the running `notify` section, without file positions."""

    warnings: tuple[str, ...] = ()


class AlarmRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A parsed request to act on alarms."""

    action: AlarmAction
    names: tuple[str, ...]
    by: str
    why: str = ""
    for_ns: int = 0
    # of the state that the client saw; an alarm that was raised again since is rejected
    sequence: int | None = None
    if_match: str = ""  # the `handling_version` that the client saw


@runtime_checkable
class AlarmSource(Protocol):
    """The interface for listing alarms and acting on them."""

    def list_page(self) -> AlarmList:
        """Return the current alarm list."""
        ...

    def execute(
        self,
        request: AlarmRequest,
        *,
        done: Callable[[AlarmsDone], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Execute a request. Calls exactly one callback: `done` once the change is on disk, or `refused`."""
        ...


def state_name(state: AlarmState) -> str:
    """Return the name of an alarm's state, such as `active` or `shelved`."""
    if state.is_out_of_service:
        return "out-of-service"
    if state.shelved_until_ns is not None:
        return "shelved"
    if state.is_active:
        return "acknowledged" if state.is_acknowledged else "active"
    if state.is_latched:
        return "latched"
    return "normal" if state.is_acknowledged else "cleared"


def alarm_view(state: AlarmState) -> AlarmView:
    """Convert an alarm's state to its API representation."""
    return AlarmView(
        name=state.name,
        state=state_name(state),
        priority=AlarmPriority(state.priority).name.lower(),
        device=state.device,
        tag=state.source.partition("/")[2],
        condition=state.condition,
        text=state.text,
        active=state.is_active,
        acknowledged=state.is_acknowledged,
        confirmed=state.is_confirmed,
        first_out=state.is_first_out,
        suppressed=state.is_suppressed,
        value=state.value,
        onset_value=state.onset_value,
        unit=state.unit,
        limit=state.limit,
        quality=describe(state.quality),
        device_time=_time(state.source_time_ns),
        since=_time(state.onset_ns),
        changed=_time(state.changed_ns or None),
        shelved_until=_time(state.shelved_until_ns),
        comment=state.comment,
        comment_by=state.comment_by,
        by=state.changed_by,
        sequence=state.sequence,
    )


def _time(time_ns: int | None) -> str:
    return "" if time_ns is None else rfc3339(time_ns)


def parse_request(query: str, *, who: str) -> AlarmRequest:
    """Parse a query string into a request from user `who`.

    Raises `ValueError` with a message for the user.
    """
    fields = parameters(query, _KEYS, repeated={"name"}, count_max=NAMES_MAX)
    action = fields.get("do", [""])[0]
    actions = [member.value for member in AlarmAction]
    if action not in actions:
        raise ValueError(f"do: found {action!r}, expected one of {', '.join(actions)}")
    names = tuple(filter(None, fields.get("name", ())))
    if not names:
        raise ValueError("name: found none, expected an alarm name such as tank/level:high")
    if ("for" in fields) != (action == "shelve"):
        raise ValueError("for: required with do=shelve (such as for=8h), and not allowed with other actions")
    reason = printable_parameter(fields, "why")
    if action == "shelve" and not reason:
        raise ValueError("shelving needs a reason that says why the alarm is silenced")
    claimed = printable_parameter(fields, "by")
    return AlarmRequest(
        action=AlarmAction(action),
        names=names,
        by=audit_name(who, claimed),
        why=reason,
        for_ns=parse_duration_parameter("for", fields["for"][0]) if "for" in fields else 0,
        sequence=_sequence(fields["sequence"][0]) if "sequence" in fields else None,
    )


def _sequence(text: str) -> int:
    if text.isascii() and text.isdigit() and len(text) < 20:
        return int(text)
    raise ValueError(f"sequence: found {text!r}, expected an alarm's sequence number (an integer)")
