"""Alarms: what needs somebody, what was silenced, and what came too often."""

from __future__ import annotations

import datetime
from typing import Any, Final

from gateway.console.page import PageRequest
from gateway.core.alarms import SILENCED

STANDING_MS: Final = 24 * 3_600_000


async def show_alarms(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    found = await asked.read("/alarms")
    alarms = [{**one, "since_ms": _ms(one.get("since")), "until_ms": _ms(one.get("shelved_until"))}
              for one in found["alarms"]]  # fmt: skip
    silenced = [one for one in alarms if one["state"] in SILENCED]
    return {
        "alarms": [one for one in alarms if one["state"] not in SILENCED],
        "silenced": silenced,
        "flood": found["flood"],
        "notification_warnings": await notification_warnings(asked),
        "standing": _standing(asked, alarms),
        "may_act": asked.visitor.may("operator"),
    }


async def show_alarm_history(asked: PageRequest) -> dict[str, Any]:
    """Of a day, or as long as the address says."""
    hours = asked.request.query_params.get("hours", "24")
    hours = hours if hours.isdecimal() and 0 < int(hours) <= 24 * 366 else "24"
    history = await asked.read("/alarms/history", query=f"hours={hours}")
    return {
        "history": history,
        "standing": _standing(asked, (await asked.read("/alarms"))["alarms"]),
        "recipients": await asked.read("/notifications"),
        "notification_warnings": await notification_warnings(asked),
        "hours": int(hours),
        "may_test": asked.visitor.may("engineer"),
    }


async def notification_warnings(asked: PageRequest) -> list[str]:
    """Return the warnings about alarms that can reach no recipient, and recipients that match no alarm."""
    found = await asked.glance("/notifications/warnings")
    return list(found["warnings"]) if found else []


def _standing(asked: PageRequest, alarms: list[dict[str, Any]]) -> list[str]:
    """Names of those that are active for so long that nobody looks at them any more."""
    before_ms = asked.image.now_ms - STANDING_MS
    return [one["name"] for one in alarms if one["active"] and 0 < _ms(one.get("since")) < before_ms]


def _ms(time: str | None) -> int:
    return int(datetime.datetime.fromisoformat(time).timestamp() * 1000) if time else 0
