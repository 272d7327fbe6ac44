"""Validates operator actions on alarms and computes their effect. No I/O."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from gateway.config.values import duration_text
from gateway.core.alarms import AlarmAction, AlarmState
from gateway.core.shown_state import is_outdated
from gateway.features.alarms.handling import handling_version
from gateway.features.alarms.payloads import alarm_view

COMMENT_CHARACTERS_MAX: Final = 1000


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """An operator's request to act on one or more alarms."""

    action: AlarmAction
    by: str
    comment: str = ""
    for_ns: int = 0  # for SHELVE: the duration
    once: bool = False  # for SHELVE: also unshelve as soon as the alarm clears
    sequence: int | None = None  # sequence number of the alarm state that the operator saw
    if_match: str = ""  # the `handling_version` that the operator saw


def rejection_reason(request: Request, state: AlarmState, *, shelve_max_ns: int) -> str:
    """Return the reason for rejecting the request, or an empty string if it is allowed."""
    action, name = request.action, state.name
    if len(request.comment) > COMMENT_CHARACTERS_MAX:
        return f"a comment can have at most {COMMENT_CHARACTERS_MAX} characters, not {len(request.comment)}"
    if request.sequence is not None and state.onset_sequence > request.sequence:
        return f"{name} has become active again in the meantime"
    if request.if_match and is_outdated(
        request.if_match, handling_version(msgspec.structs.asdict(alarm_view(state)))
    ):
        return f"{name} has changed in the meantime"
    if action is AlarmAction.COMMENT:
        return "" if request.comment else "the comment is empty"
    if action is AlarmAction.SHELVE:
        if 0 < request.for_ns <= shelve_max_ns:
            return ""
        return f"shelving needs a duration of at most {duration_text(shelve_max_ns)} on this gateway"
    return _rejection_for_state(action, state)


def _rejection_for_state(action: AlarmAction, state: AlarmState) -> str:
    name = state.name
    if action is AlarmAction.ACKNOWLEDGE:
        if not state.is_retained:
            return f"{name} is normal: there is nothing to acknowledge"
        is_done = state.is_acknowledged and not state.is_latched
        return f"{name} is already acknowledged" if is_done else ""
    if action is AlarmAction.CONFIRM:
        if not state.is_acknowledged:
            return f"{name} must be acknowledged first"
        return f"{name} has nothing to confirm" if state.is_confirmed else ""
    if action is AlarmAction.UNSHELVE:
        return f"{name} is not shelved" if state.shelved_until_ns is None else ""
    if action is AlarmAction.OUT_OF_SERVICE:
        return f"{name} is already out of service" if state.is_out_of_service else ""
    return "" if state.is_out_of_service else f"{name} is already in service"


def state_changes(request: Request, now_ns: int) -> dict[str, Any]:
    """Return the fields of the alarm state that the request changes. `now_ns` is wall-clock time."""
    by_action: dict[AlarmAction, dict[str, Any]] = {
        AlarmAction.ACKNOWLEDGE: {"is_acknowledged": True, "is_latched": False},
        AlarmAction.CONFIRM: {"is_confirmed": True},
        AlarmAction.COMMENT: {},
        AlarmAction.SHELVE: {"shelved_until_ns": now_ns + request.for_ns, "is_shelved_once": request.once},
        AlarmAction.UNSHELVE: {"shelved_until_ns": None, "is_shelved_once": False},
        AlarmAction.OUT_OF_SERVICE: {"is_out_of_service": True},
        AlarmAction.IN_SERVICE: {"is_out_of_service": False},
    }
    comment = {"comment": request.comment, "comment_by": request.by} if request.comment else {}
    return {**by_action[request.action], **comment, "changed_by": request.by}
