"""The console's alarm pages and panels: current alarms, silenced alarms and the alarm history."""

from __future__ import annotations

import datetime
import heapq
from collections.abc import Iterator, Mapping
from itertools import islice
from operator import itemgetter
from typing import Any, Final
from urllib.parse import quote, urlencode

from gateway.api.request import ApiError
from gateway.console.page import Page, PageRequest, Panel
from gateway.core.encoding.float32 import shortest_floats
from gateway.features.alarms.handling import handling_version
from gateway.features.alarms.history_views import EVENTS_MAX, TAG_EVENTS_MAX

STALE_MS: Final = 24 * 3_600_000
URGENT_SHOWN: Final = 5  # on the Overview page; the rest are on the Alarms page
PAGE_SIZE: Final = 50
SILENCED_SHOWN: Final = 10  # below the list; the filter `silenced` shows them all
_FILTER_DEFAULTS: Final = {"state": "attention", "priority": "low", "text": "", "device": ""}


async def show_alarms(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Alarms page. The URL holds the filter and the offset."""
    parameters = request.request.query_params
    selection = {
        key: text
        for key, default in _FILTER_DEFAULTS.items()
        if (text := parameters.get(key, "").strip()) and text != default
    }
    page = await _list(request, **selection, offset=parameters.get("offset") or 0, limit=PAGE_SIZE)
    if page["count"] and not page["alarms"]:  # the list has become shorter
        last = (page["count"] - 1) // PAGE_SIZE * PAGE_SIZE
        page = await _list(request, **selection, offset=last, limit=PAGE_SIZE)
    silenced = []
    if page["silenced"] and "state" not in selection:
        silenced = (await _list(request, **selection, state="silenced", limit=SILENCED_SHOWN))["alarms"]
    return {
        "page": page,
        "page_size": PAGE_SIZE,
        "silenced": silenced,
        "selection": selection,
        "chosen": _FILTER_DEFAULTS | selection,
        "notification_warnings": await notification_warnings(request),
        "may_act": request.visitor.may("operator"),
    }


async def _list(request: PageRequest, **query: object) -> dict[str, Any]:
    page: dict[str, Any] = await request.read("/alarms/list", query=urlencode(query))
    return page | {"alarms": [_for_display(request, alarm) for alarm in page["alarms"]]}


def _for_display(request: PageRequest, alarm: Mapping[str, Any]) -> dict[str, Any]:
    """Add its version, the value that raised the alarm, and whether it is stale."""
    value = alarm.get("onset_value", alarm.get("value") if alarm["active"] else None)
    return {
        **alarm,
        "version": handling_version(alarm),
        "raised_at": _value_text(request, alarm["name"], value),
        "is_stale": alarm["active"] and 0 < _ms(alarm.get("since")) < request.image.now_ms - STALE_MS,
    }


def _value_text(request: PageRequest, name: str, value: Any) -> str:
    """Format a value of the alarm `name`. That of a state alarm is shown with its label."""
    [value] = shortest_floats([value])
    if value is None or isinstance(value, bool):
        return ""
    text = repr(value).removesuffix(".0") if isinstance(value, float) else str(value)
    source, _, condition = name.partition(":")
    row = request.image.find(source) if condition == "state" else None
    return row.tag.labels.get(text, text) if row else text


def _events(request: PageRequest, log: Mapping[str, Any], count: int) -> list[dict[str, Any]]:
    """Merge the `actions` and `changes` of a response, and return the newest first."""
    changes = (
        change | {"shown": _value_text(request, change["name"], change["value"])} for change in log["changes"]
    )
    events = heapq.merge(log["actions"], changes, key=itemgetter("time_ms"), reverse=True)
    return list(islice(events, count))


async def show_alarm_history(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the history page.

    It covers 24 hours, or the `hours` given in the URL. `source` and `events=actions` filter it.
    """
    parameters = request.request.query_params
    hours = parameters.get("hours", "24")
    hours = hours if hours.isdecimal() and 0 < int(hours) <= 24 * 366 else "24"
    source, has_only_actions = parameters.get("source", "").strip(), parameters.get("events") == "actions"
    query = urlencode({"hours": hours, "source": source})
    history = await request.read("/alarms/history", query=query)
    events = _events(request, history | {"changes": []} if has_only_actions else history, EVENTS_MAX)
    return {
        "history": history,
        "events": events,
        "is_truncated": len(events) == EVENTS_MAX,
        "query": query,
        "source": source,
        "has_only_actions": has_only_actions,
        "stale": (await _list(request, state="all", limit=0))["stale"],
        "recipients": await request.read("/notifications"),
        "notification_warnings": await notification_warnings(request),
        "hours": int(hours),
        "may_test": request.visitor.may("engineer"),
    }


async def notification_warnings(request: PageRequest) -> list[str]:
    """Return the warnings about alarms that can reach no recipient, and recipients that match no alarm."""
    response = await request.glance("/notifications/warnings")
    return list(response["warnings"]) if response else []


def _ms(time: str | None) -> int:
    return int(datetime.datetime.fromisoformat(time).timestamp() * 1000) if time else 0


async def _show_counts(request: PageRequest) -> dict[str, Any]:
    return {"alarms": (await request.glance("/status")).get("services", {}).get("alarms") or {}}


async def _show_urgent(request: PageRequest) -> dict[str, Any]:
    counts = (await _show_counts(request))["alarms"]
    urgent: dict[str, Any] = {"alarms": [], "count": 0}
    if counts.get("urgent"):
        urgent = await _list(request, priority="urgent", limit=URGENT_SHOWN)
    warnings = await notification_warnings(request)
    return {
        "headline": " ".join(_alarm_sentences(counts)),
        "advice": "Notifications need attention." if warnings else "",
        "urgent": urgent["alarms"],
        "more_urgent": urgent["count"] - len(urgent["alarms"]),
        "notification_warnings": warnings,
    }


def _alarm_sentences(counts: Mapping[str, Any]) -> Iterator[str]:
    if urgent := counts.get("urgent"):
        yield f"{urgent} urgent {'alarm needs' if urgent == 1 else 'alarms need'} attention."
    if active := counts.get("active"):
        yield f"{active} {'alarm is' if active == 1 else 'alarms are'} active."
    elif not urgent and (waiting := counts.get("unacknowledged")):
        yield f"{waiting} {'alarm is' if waiting == 1 else 'alarms are'} unacknowledged."


async def _show_alarms_of_tag(request: PageRequest) -> dict[str, Any]:
    device, tag = (quote(request.request.path_params[name], safe="") for name in ("device", "tag"))
    try:
        response = await request.read(f"/alarms/tags/{device}/{tag}")
    except ApiError as error:
        if error.problem.status != 503:
            raise
        return {"outage": error.problem.detail}  # the rest of the tag's page still works
    entries = response["alarms"]
    outcomes = [(entry["recipients"], entry["reason"]) for entry in entries]
    return {
        "entries": [entry | {"alarm": _for_display(request, entry["alarm"])} for entry in entries],
        "events": _events(request, response, TAG_EVENTS_MAX),
        "have_same_recipients": all(outcome == outcomes[0] for outcome in outcomes),
    }


PAGES: Final = (
    Page(
        path="/alarms",
        template="alarms.html",
        show=show_alarms,
        menu="Alarms",
        icon="bell",
        order=35,
        scripts=("alarms.js",),
    ),
    Page(
        path="/alarms/history", template="alarm_history.html", show=show_alarm_history, scripts=("alarms.js",)
    ),
    Panel(slot="overview", template="overview_alarms.html", show=_show_urgent),
    Panel(slot="overview-figures", template="overview_alarm_counts.html", show=_show_counts),
    Panel(slot="tag-status", template="tag_alarms.html", show=_show_alarms_of_tag),
)
