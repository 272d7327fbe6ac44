"""The first page: what is connected, what waits, what is wrong; the worst first."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.console.page import FilledPanel, PageRequest

_ORDER: Final = {"down": 0, "connecting": 1, "stopped": 2, "up": 3}
_FINDINGS: Final = ("down", "degraded")
FULL: Final = 0.9  # share of memory or disk from which on it is shown in colour
_ALARM: Final = re.compile(r"alarm=(?P<name>.+?) priority=(?P<priority>\w+) text=(?P<text>.+?)( value=\S+)?")


async def show_overview(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    status, machine, panels, figures = await asyncio.gather(
        asked.glance("/status"),
        asked.glance("/machine"),
        asked.fill("overview"),
        asked.fill("overview-figures"),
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
    findings = [one for one in status["components"] if one["state"] in _FINDINGS]
    findings.sort(key=lambda one: one["state"] != "down")
    wrong = [*_sentences(panels, "headline"), *_wrong(status, ends, findings)]
    return {
        "headline": " ".join(wrong) or _quiet_headline(status, advice=" ".join(_sentences(panels, "advice"))),
        "is_wrong": bool(wrong),
        "has_inputs": _has_inputs(status),
        "findings": findings,
        "panels": panels,
        "figures": figures,
        "status": status,
        "machine": machine,
        "ends": ends,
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


def _sentences(panels: list[FilledPanel], key: str) -> list[str]:
    return [panel.values[key] for panel in panels if panel.values.get(key)]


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


def _quiet_headline(status: Mapping[str, Any], *, advice: str) -> str:
    """Return the headline of a gateway without problems."""
    if starting := [
        f"{one['kind']} {one['name']}" for one in status["components"] if one["state"] == "starting"
    ]:
        return f"Starting: {_names(starting)}."
    if not _has_inputs(status):
        return "No device is configured."
    return advice or "Everything works."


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
