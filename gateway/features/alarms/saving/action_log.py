"""The operator actions in the alarm history. They are read from their audit records, `audit/alarms-*`."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Final

import msgspec

from gateway.core.alarms import AlarmAction
from gateway.features.alarms.saving.log_names import LogNames

STEM: Final = "alarms"
VERBS: Final = {
    AlarmAction.ACKNOWLEDGE: "acknowledged",
    AlarmAction.CONFIRM: "confirmed",
    AlarmAction.COMMENT: "commented",
    AlarmAction.SHELVE: "shelved",
    AlarmAction.UNSHELVE: "unshelved",
    AlarmAction.OUT_OF_SERVICE: "taken out of service",
    AlarmAction.IN_SERVICE: "returned to service",
}


class AlarmAuditRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The audit record of one operator action on one alarm, stored as a line of JSON."""

    time: str
    by: str
    alarm: str
    did: str
    comment: str = ""
    until: str = ""  # end of shelving
    identity: str = ""  # see `LogNames`

    def revocation(self) -> AlarmAuditRecord:
        """Return the record that follows this one if the action did not take effect."""
        return msgspec.structs.replace(self, did=f"not {self.did}: it could not be saved")


class LoggedAction(msgspec.Struct, frozen=True, kw_only=True):
    """An operator's action in the alarm history."""

    time_ms: int
    name: str
    did: str  # acknowledged, confirmed, commented, shelved, unshelved, taken out of or returned to service
    by: str
    comment: str = ""
    until: str = ""  # end of shelving


def logged_actions(lines: Iterable[bytes], since_ms: int, names: LogNames) -> list[LoggedAction]:
    """Return the actions that took effect, oldest first. `lines` are newest first.

    The actions of a pair's other gateway can arrive late, and again after a crash.
    """
    decode = msgspec.json.Decoder(AlarmAuditRecord).decode
    revoked: set[AlarmAuditRecord] = set()
    actions: dict[LoggedAction, None] = {}
    for line in lines:
        try:
            record = decode(line)
            time_ms = round(datetime.fromisoformat(record.time).timestamp() * 1000)
        except (msgspec.MsgspecError, ValueError):  # damaged by a power cut
            continue
        if time_ms < since_ms:
            continue
        if record.did not in VERBS.values():
            revoked.add(record)
        elif revoked and record.revocation() in revoked:
            revoked.remove(record.revocation())
        else:
            action = LoggedAction(
                time_ms=time_ms,
                name=names.current(record.alarm, record.identity),
                did=record.did,
                by=record.by,
                comment=record.comment,
                until=record.until,
            )
            actions[action] = None
    return sorted(actions, key=lambda action: action.time_ms, reverse=True)[::-1]
