"""What people do to alarms, judged. Pure."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from gateway.config.values import duration_text
from gateway.core.alarms import AlarmAction, AlarmState

COMMENT_CHARACTERS_MAX: Final = 1000


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants done to one alarm or several."""

    action: AlarmAction
    by: str
    comment: str = ""
    for_ns: int = 0  # of SHELVE
    once: bool = False  # of SHELVE: until it clears, if that is sooner
    sequence: int | None = None  # of the state that he saw


def objection(request: Request, state: AlarmState, *, shelve_max_ns: int) -> str:
    """Why it is not done; empty if it is."""
    action, name = request.action, state.name
    if len(request.comment) > COMMENT_CHARACTERS_MAX:
        return (
            f"found a comment of {len(request.comment)} characters, expected {COMMENT_CHARACTERS_MAX} at most"
        )
    if request.sequence is not None and state.onset_sequence > request.sequence:
        return f"{name} became active again since"
    if action is AlarmAction.COMMENT:
        return "" if request.comment else "found no comment, expected some words"
    if action is AlarmAction.SHELVE:
        if 0 < request.for_ns <= shelve_max_ns:
            return ""
        found = duration_text(request.for_ns) if request.for_ns > 0 else "no time"
        return f"found {found}, expected {duration_text(shelve_max_ns)} at most, as `alarms: shelve_max` says"
    return _objection_by_state(action, state)


def _objection_by_state(action: AlarmAction, state: AlarmState) -> str:
    name = state.name
    if action is AlarmAction.ACKNOWLEDGE:
        if not state.is_retained:
            return f"{name} is normal: there is nothing to acknowledge"
        is_done = state.is_acknowledged and not state.is_latched
        return f"{name} was acknowledged before" if is_done else ""
    if action is AlarmAction.CONFIRM:
        if not state.is_acknowledged:
            return f"{name} is not acknowledged yet: that comes first"
        return f"{name} has nothing to confirm" if state.is_confirmed else ""
    if action is AlarmAction.UNSHELVE:
        return f"{name} is not shelved" if state.shelved_until_ns is None else ""
    if action is AlarmAction.OUT_OF_SERVICE:
        return f"{name} is out of service already" if state.is_out_of_service else ""
    return "" if state.is_out_of_service else f"{name} is in service"


def changes(request: Request, now_ns: int) -> dict[str, Any]:
    """What it changes of a state. `now_ns`: wall clock."""
    by_action: dict[AlarmAction, dict[str, Any]] = {
        AlarmAction.ACKNOWLEDGE: {"is_acknowledged": True, "is_latched": False},
        AlarmAction.CONFIRM: {"is_confirmed": True},
        AlarmAction.COMMENT: {},
        AlarmAction.SHELVE: {"shelved_until_ns": now_ns + request.for_ns, "is_shelved_once": request.once},
        AlarmAction.UNSHELVE: {"shelved_until_ns": None, "is_shelved_once": False},
        AlarmAction.OUT_OF_SERVICE: {"is_out_of_service": True},
        AlarmAction.IN_SERVICE: {"is_out_of_service": False},
    }
    comment = {"comment": request.comment} if request.comment else {}
    return {**by_action[request.action], **comment, "changed_by": request.by}
