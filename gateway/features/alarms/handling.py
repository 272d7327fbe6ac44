"""The version with which a dialog says what it showed of an alarm. Pages and the service share it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from gateway.core.shown_state import state_version


def handling_version(view: Mapping[str, Any]) -> str:
    """Return the version of what operators have done to an alarm, from the fields of its `AlarmView`.

    It ignores the condition, because a chattering alarm could otherwise never be shelved.
    """
    keys = ("acknowledged", "confirmed", "shelved_until", "comment", "comment_by")
    return state_version(view["state"] == "out-of-service", [view.get(key) or None for key in keys])
