"""The first page: what is connected, what waits, what is wrong; the worst first."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.console.page import PageRequest
from gateway.core.alarms import SILENCED
from gateway.features.alarms.pages import notification_warnings

_ORDER: Final = {"down": 0, "connecting": 1, "stopped": 2, "up": 3}
_FINDINGS: Final = ("down", "degraded")
FULL: Final = 0.9  # share of memory or disk from which on it is shown in colour
URGENT_SHOWN: Final = 5  # the rest is on the page Alarms
_ALARM: Final = re.compile(r"alarm=(?P<name>.+?) priority=(?P<priority>\w+) text=(?P<text>.+?)( value=\S+)?")


async def show_overview(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    status, machine, warnings = await asyncio.gather(
        asked.glance("/status"), asked.glance("/machine"), notification_warnings(asked)
    )
    ends = [
        *({**one, "way": "device"} for one in status["links"]),
        *({**one, "way": "server", "peer": one["address"]} for one in status["servers"]),
        *({**one, "way": "uplink", "driver": one["kind"]} for one in status["uplinks"]),
    ]
    states = {(one["kind"], one["name"]): one["state"] for one in status["components"]}
    for end in ends:
        end["health"] = states.get(_component_of(end), "")
        end["silent"] = [one["name"] for one in end.get("devices", ()) if one["state"] == "demoted"]
        end["level"] = _level(end)
    ends.sort(key=lambda one: (_ORDER[one["state"]], one["level"] == "good"))
    alarms = status.get("services", {}).get("alarms") or {}
    urgent = await _urgent_alarms(asked) if alarms.get("urgent") else []
    findings = [one for one in status["components"] if one["state"] in _FINDINGS]
    findings.sort(key=lambda one: one["state"] != "down")
    wrong = [*_alarm_sentences(alarms), *_wrong(status, ends, findings)]
    return {
        "headline": " ".join(wrong) or _quiet_headline(status, has_warnings=bool(warnings)),
        "is_wrong": bool(wrong),
        "has_inputs": _has_inputs(status),
        "findings": findings,
        "urgent": urgent[:URGENT_SHOWN],
        "more_urgent": len(urgent[URGENT_SHOWN:]),
        "notification_warnings": warnings,
        "status": status,
        "machine": machine,
        "ends": ends,
        "alarms": alarms,
        "backlog": sum(one["backlog"] for one in status["uplinks"]),
        "backlog_age_s": max((one["backlog_age_s"] or 0 for one in status["uplinks"]), default=0),
        "disk_used": 1 - machine["disk_free_bytes"] / machine["disk_bytes"],
        "memory_used": machine["memory_used_bytes"] / machine["memory_bytes"],
        "full": FULL,
        "notices": [_readable(notice) for notice in reversed(status["notices"])],
    }


def _level(end: Mapping[str, Any]) -> str:
    if end["state"] != "up":
        return "uncertain" if end["state"] == "connecting" else "bad"
    return "uncertain" if end["silent"] or end.get("warning") or end["health"] in _FINDINGS else "good"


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


def _wrong(
    status: Mapping[str, Any], ends: list[dict[str, Any]], findings: list[dict[str, Any]]
) -> Iterator[str]:
    """Yield short sentences that cover every finding of the health model once."""
    ends = [one for one in ends if one["health"] != "standby"]
    if down := [one["name"] for one in ends if one["state"] != "up"]:
        yield f"Not connected: {_names(down)}."
    if silent := [name for one in ends if one["state"] == "up" for name in one["silent"]]:
        yield f"No answer from {_names(silent)}."
    named = {_component_of(one) for one in ends if one["state"] != "up" or one["silent"]}
    others = [one for one in findings if (one["kind"], one["name"]) not in named]
    for state in _FINDINGS:
        if names := [f"{one['kind']} {one['name']}" for one in others if one["state"] == state]:
            yield f"{state.capitalize()}: {_names(names)}."
    if bad := status["points"]["bad"]:
        yield f"{bad} {'tag has' if bad == 1 else 'tags have'} no good value."


def _component_of(end: Mapping[str, Any]) -> tuple[str, str]:
    return "link" if end["way"] == "device" else end["way"], end["name"]


def _quiet_headline(status: Mapping[str, Any], *, has_warnings: bool) -> str:
    """Return the headline of a gateway without findings and alarms."""
    if starting := [
        f"{one['kind']} {one['name']}" for one in status["components"] if one["state"] == "starting"
    ]:
        return f"Starting: {_names(starting)}."
    if not _has_inputs(status):
        return "No device is configured."
    return "Notifications need attention." if has_warnings else "Everything works."


def _has_inputs(status: Mapping[str, Any]) -> bool:
    """Return whether the gateway has a tag or a source of documents."""
    has_tags = any(status["points"][level] for level in ("good", "uncertain", "bad"))
    return has_tags or any(one["kind"] == "source" for one in status["components"])


def _readable(notice: Mapping[str, Any]) -> dict[str, str]:
    """`link is down  link=crane address=…`: the sentence, and apart from it the facts."""
    text, _, facts = notice["text"].partition("  ")
    if alarm := _ALARM.fullmatch(facts):
        text, facts = f"Alarm: {alarm['text']}", f"{alarm['name']}, {alarm['priority']} priority"
    return {**notice, "text": text, "facts": facts}


def _names(names: list[str]) -> str:
    if len(names) > 3:
        return f"{', '.join(names[:2])} and {len(names) - 2} others"
    return " and ".join(filter(None, [", ".join(names[:-1]), names[-1]]))
