"""The first page: what is connected, what waits, what is wrong; the worst first."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.console.page import PageRequest

_ORDER: Final = {"down": 0, "connecting": 1, "stopped": 2, "up": 3}
FULL: Final = 0.9  # share of memory or disk from which on it is shown in colour
_ALARM: Final = re.compile(r"alarm=(?P<name>.+?) priority=(?P<priority>\w+) text=(?P<text>.+?)( value=\S+)?")


async def show_overview(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    status, machine = await asyncio.gather(asked.glance("/status"), asked.glance("/machine"))
    ends = [
        *({**one, "way": "device"} for one in status["links"]),
        *({**one, "way": "server", "peer": one["address"]} for one in status["servers"]),
        *({**one, "way": "uplink", "driver": one["kind"]} for one in status["uplinks"]),
    ]
    for end in ends:
        end["silent"] = [one["name"] for one in end.get("devices", ()) if one["state"] == "demoted"]
        end["level"] = _level(end)
    ends.sort(key=lambda one: (_ORDER[one["state"]], not one["silent"]))
    alarms = status.get("services", {}).get("alarms") or {}
    return {
        "status": status,
        "machine": machine,
        "ends": ends,
        "alarms": alarms,
        "backlog": sum(one["backlog"] for one in status["uplinks"]),
        "backlog_age_s": max((one["backlog_age_s"] or 0 for one in status["uplinks"]), default=0),
        "disk_used": 1 - machine["disk_free_bytes"] / machine["disk_bytes"],
        "memory_used": machine["memory_used_bytes"] / machine["memory_bytes"],
        "full": FULL,
        "wrong": list(_wrong(status, ends, alarms)),
        "notices": [_readable(notice) for notice in reversed(status["notices"])],
    }


def _level(end: Mapping[str, Any]) -> str:
    if end["state"] != "up":
        return "uncertain" if end["state"] == "connecting" else "bad"
    return "uncertain" if end["silent"] or end.get("warning") else "good"


def _wrong(status: Mapping[str, Any], ends: list[dict[str, Any]], alarms: Mapping[str, Any]) -> Iterator[str]:
    """In short sentences."""
    if down := [one["name"] for one in ends if one["state"] != "up"]:
        yield f"Not connected: {_names(down)}."
    if silent := [name for one in ends if one["state"] == "up" for name in one["silent"]]:
        yield f"No answer from {_names(silent)}."
    if bad := status["points"]["bad"]:
        yield f"{bad} {'tag has' if bad == 1 else 'tags have'} no good value."
    if active := alarms.get("active"):
        yield f"{active} {'alarm is' if active == 1 else 'alarms are'} active."
    if status["journal"]["state"] not in {"ok", "off"}:
        yield f"The journal is {status['journal']['state'].replace('_', ' ')}."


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
