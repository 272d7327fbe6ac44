"""The requests and responses about alarms, for the API, the command line and messages."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol, runtime_checkable

import msgspec

from gateway.api.query import (
    duration_of,
    parameters,
    printable_of,
    signed_by,
)
from gateway.core.alarms import SILENCED, AlarmAction, AlarmPriority, AlarmState, AlarmValue
from gateway.core.figures import rfc3339
from gateway.core.quality import describe

PATH: Final = "/v1/alarms"
NAMES_MAX: Final = 10_000
_KEYS: Final = ("do", "name", "why", "for", "by", "sequence")


class AlarmView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One alarm for people and programs; also the payload of messages. What is empty is left out."""

    name: str  # device/tag:condition
    state: str  # active, acknowledged, cleared, latched, normal; shelved, out-of-service
    priority: str
    device: str
    tag: str = ""  # empty for an alarm of the device itself
    condition: str
    text: str = ""
    active: bool
    acknowledged: bool
    confirmed: bool
    first_out: bool = False
    suppressed: bool = False  # came in a flood of alarms
    value: AlarmValue = None  # at the change
    onset_value: AlarmValue = None  # once it has cleared: the value that raised it
    unit: str = ""
    limit: float | None = None
    quality: str
    device_time: str = ""  # of the value, where the device gave one
    since: str = ""  # when it became active last
    changed: str
    shelved_until: str = ""
    comment: str = ""
    by: str = ""  # who acknowledged, shelved … last
    sequence: int  # a higher one is newer

    def value_text(self) -> str:
        """Format the value that raised the alarm, such as `96.2 %`. Return "" if there is none."""
        raised = self.value if self.onset_value is None else self.onset_value
        if raised is None:
            return ""
        value = f"{raised:.6g}" if isinstance(raised, float) else str(raised)
        if isinstance(raised, bool):
            value = value.lower()
        return f"{value} {self.unit}".rstrip()

    def notes(self) -> str:
        """What else people want to know, in one line."""
        notes = (
            self.text,
            "came first" if self.first_out else "",
            f"until {self.shelved_until}" if self.shelved_until else "",
            f"value is {self.quality}" if self.quality.startswith("bad") else "",
            f"{self.by}: {self.comment}" if self.comment else "",
        )
        return "; ".join(filter(None, notes))


class AlarmList(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to `GET`: highest priority first, then newest."""

    alarms: tuple[AlarmView, ...]
    flood: bool = False  # more alarms came within ten minutes than anybody can look at

    def parts(self) -> tuple[list[AlarmView], list[AlarmView]]:
        """Those that are for people now, and those that people have silenced."""
        silenced = [one for one in self.alarms if one.state in SILENCED]
        return [one for one in self.alarms if one.state not in SILENCED], silenced


class AlarmsDone(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to `PUT`."""

    alarms: tuple[AlarmView, ...]
    refused: tuple[str, ...] = ()  # why some were not changed


class AlarmCounts(msgspec.Struct, frozen=True, kw_only=True):
    """For `/v1/status`."""

    active: int = 0
    unacknowledged: int = 0
    urgent: int = 0  # of those that are active or not acknowledged
    shelved: int = 0
    out_of_service: int = 0
    flood: bool = False

    def said(self) -> str:
        """`3 active, 2 not acknowledged, 1 urgent`; empty if there is nothing to do."""
        counts = (self.active, "active"), (self.unacknowledged, "not acknowledged"), (self.urgent, "urgent")
        return ", ".join(f"{count} {what}" for count, what in counts if count)


class RecipientStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody who is told of alarms, and whether that works."""

    name: str
    by: str  # mail, webhook or mqtt
    waiting: int
    sent_total: int
    last_sent: str | None = None
    fault: str = ""  # why the last message was not taken
    warning: str = ""  # set if the recipient's filter matches no alarm


class NotificationWarnings(msgspec.Struct, frozen=True, kw_only=True):
    """The warnings of `gateway check` about the running `notify` section, without file positions."""

    warnings: tuple[str, ...] = ()


class AlarmRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants done."""

    action: AlarmAction
    names: tuple[str, ...]
    by: str
    why: str = ""
    for_ns: int = 0
    sequence: int | None = None  # of the state that was seen: refused for an alarm that became active since


@runtime_checkable
class AlarmSource(Protocol):
    """Who knows the alarms."""

    def listed(self) -> AlarmList:
        """As they are now."""
        ...

    def execute(
        self,
        request: AlarmRequest,
        *,
        done: Callable[[AlarmsDone], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Calls back exactly one, once it is on disk."""
        ...


def state_of(state: AlarmState) -> str:
    """One word for it."""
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
    """For people and programs."""
    return AlarmView(
        name=state.name,
        state=state_of(state),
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
        by=state.changed_by,
        sequence=state.sequence,
    )


def _time(time_ns: int | None) -> str:
    return "" if time_ns is None else rfc3339(time_ns)


def request_of(query: str, *, who: str) -> AlarmRequest:
    """What is asked for; `who` is the user it came from. Raises `ValueError`, for people."""
    fields = parameters(query, _KEYS, repeated={"name"}, count_max=NAMES_MAX)
    action = fields.get("do", [""])[0]
    actions = [one.value for one in AlarmAction]
    if action not in actions:
        raise ValueError(f"do: found {action!r}, expected one of {', '.join(actions)}")
    names = tuple(filter(None, fields.get("name", ())))
    if not names:
        raise ValueError("name: found none, expected that of an alarm, such as tank/level:high")
    if ("for" in fields) != (action == "shelve"):
        raise ValueError("for: goes with do=shelve, and only with it, such as for=8h")
    why = printable_of(fields, "why")
    if action == "shelve" and not why:
        raise ValueError("why: found none, expected the reason for which the alarm is shelved")
    claimed = printable_of(fields, "by")
    return AlarmRequest(
        action=AlarmAction(action),
        names=names,
        by=signed_by(who, claimed),
        why=why,
        for_ns=duration_of("for", fields["for"][0]) if "for" in fields else 0,
        sequence=_sequence(fields["sequence"][0]) if "sequence" in fields else None,
    )


def _sequence(text: str) -> int:
    if text.isascii() and text.isdigit() and len(text) < 20:
        return int(text)
    raise ValueError(f"sequence: found {text!r}, expected that of an alarm, a whole number")
