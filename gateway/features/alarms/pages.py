"""Alarms: what needs somebody, what was silenced, and what came too often."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.api.request import Refused
from gateway.console.page import Page, PageRequest, Panel
from gateway.core.alarms import SILENCED

STANDING_MS: Final = 24 * 3_600_000
URGENT_SHOWN: Final = 5  # on the overview; the rest is on the page Alarms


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


async def _show_counts(asked: PageRequest) -> dict[str, Any]:
    return {"alarms": (await asked.glance("/status")).get("services", {}).get("alarms") or {}}


async def _show_urgent(asked: PageRequest) -> dict[str, Any]:
    counts = (await _show_counts(asked))["alarms"]
    urgent = await _urgent_alarms(asked) if counts.get("urgent") else []
    warnings = await notification_warnings(asked)
    return {
        "headline": " ".join(_alarm_sentences(counts)),
        "advice": "Notifications need attention." if warnings else "",
        "urgent": urgent[:URGENT_SHOWN],
        "more_urgent": len(urgent[URGENT_SHOWN:]),
        "notification_warnings": warnings,
    }


async def _urgent_alarms(asked: PageRequest) -> list[dict[str, Any]]:
    """Return the urgent alarms that are active or unacknowledged, the unacknowledged ones first."""
    listed = (await asked.glance("/alarms"))["alarms"]
    urgent = [one for one in listed if one["priority"] == "urgent" and one["state"] not in SILENCED]
    return sorted(urgent, key=lambda one: one["acknowledged"])


def _alarm_sentences(counts: Mapping[str, Any]) -> Iterator[str]:
    if urgent := counts.get("urgent"):
        yield f"{urgent} urgent {'alarm needs' if urgent == 1 else 'alarms need'} attention."
    if active := counts.get("active"):
        yield f"{active} {'alarm is' if active == 1 else 'alarms are'} active."
    elif not urgent and (waiting := counts.get("unacknowledged")):
        yield f"{waiting} {'alarm is' if waiting == 1 else 'alarms are'} not acknowledged."


async def _show_alarms_of_tag(asked: PageRequest) -> dict[str, Any]:
    try:
        alarms = (await asked.read("/alarms"))["alarms"]
    except Refused:  # a site without alarms
        alarms = []
    device, tag = (asked.request.path_params[name] for name in ("device", "tag"))
    return {"alarms": [alarm for alarm in alarms if (alarm["device"], alarm.get("tag")) == (device, tag)]}


PAGES: Final = (
    Page(
        path="/alarms",
        template="alarms.html",
        show=show_alarms,
        menu="Alarms",
        order=10,
        scripts=("alarms.js",),
    ),
    Page(
        path="/alarms/history", template="alarm_history.html", show=show_alarm_history, scripts=("alarms.js",)
    ),
    Panel(slot="overview", template="overview_alarms.html", show=_show_urgent),
    Panel(slot="overview-figures", template="overview_alarm_counts.html", show=_show_counts),
    Panel(slot="tag-notices", template="tag_alarms.html", show=_show_alarms_of_tag),
)
