"""The Overview page: what needs attention, and a picture of the site."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import msgspec

from gateway.config.starter import STARTER_NAME
from gateway.console.page import FilledPanel, PageRequest
from gateway.console.site_parts import SitePart, grouped, input_parts, output_parts
from gateway.core.health.accounting import DropReason
from gateway.core.health.attention import Attention, AttentionCause, describe_reason

_INNER_PARTS: Final = {  # by the kind or the id of a component
    "journal": "journal",
    "service/history": "history",
    "service/bridges": "bridges",
    "member": "cluster",
}
_KINDS_WITH_PAGE: Final = ("link", "uplink", "server")
_UNHEALTHY_STATES: Final = ("down", "degraded")
USAGE_WARNING_RATIO: Final = 0.9  # fraction of memory or disk in use at which the figure is highlighted


class FirstStep(NamedTuple):
    """A card that leads to the form for one step of commissioning."""

    title: str
    text: str
    address: str
    icon: str
    is_done: bool


async def show_overview(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Overview page."""
    status, machine, panels, figures = await asyncio.gather(
        request.glance("/status"),
        request.glance("/machine"),
        request.fill("overview"),
        request.fill("overview-figures"),
    )
    inputs, outputs = input_parts(status), output_parts(status)
    findings = [component for component in status["components"] if component["state"] in _UNHEALTHY_STATES]
    if status.get("losses"):  # they have a table of their own
        findings = [component for component in findings if component["id"] != "service/losses"]
    findings.sort(key=lambda component: component["state"] != "down")
    attention = msgspec.convert(status["attention"], Attention)
    from_panels = " ".join(_sentences(panels, "headline"))
    return {
        "attention": attention,
        "causes": [_headline_link(cause, [*inputs, *outputs]) for cause in attention.leading_causes],
        "headline": from_panels or ("" if attention.causes else _healthy_headline(status, panels)),
        "is_wrong": attention.verdict == "fault" or bool(from_panels),
        "neutral_tags": {describe_reason(reason): tags for reason, tags in attention.neutral_tags.items()},
        "has_inputs": _has_inputs(status),
        "first_steps": _first_steps(request, status),
        "findings": findings,
        "health_notices": status.get("health", {}).get("notices", ()),
        "losses": status.get("losses", ()),
        "drop_reasons": {reason.value: reason.description for reason in DropReason},
        "panels": panels,
        "figures": figures,
        "status": status,
        "machine": machine,
        "inputs": grouped(inputs),
        "outputs": grouped(outputs),
        "levels": _inner_levels(findings),
        "backlog": sum(uplink["backlog"] for uplink in status["uplinks"]),
        "backlog_age_s": max((uplink["backlog_age_s"] or 0 for uplink in status["uplinks"]), default=0),
        "disk_used": 1 - machine["disk_free_bytes"] / machine["disk_bytes"],
        "memory_used": machine["memory_used_bytes"] / machine["memory_bytes"],
        "full": USAGE_WARNING_RATIO,
        "failed_commands": status.get("commands", {}).get("failures", ()),
        "notices": _recent_messages(status["notices"]),
    }


def _first_steps(request: PageRequest, status: Mapping[str, Any]) -> list[FirstStep]:
    """Return the steps that commission a gateway, for an engineer, until all are done or hidden."""
    has_inputs = _has_inputs(status)
    is_hidden = has_inputs and request.request.cookies.get("first-steps") == "hidden"
    if is_hidden or not request.visitor.may("engineer"):
        return []
    kinds = {component["kind"] for component in status["components"]}
    publishes = bool(status["uplinks"]) and "publish" in request.sections
    steps = [
        FirstStep(
            "Add a device",
            "Connect a PLC, meter or sensor, and choose its tags from live values.",
            address="devices?add=device",
            icon="device",
            is_done=has_inputs,
        ),
        FirstStep(
            "Send data somewhere",
            "Publish values to a broker or database. They are stored while it is unreachable.",
            address="connections?add=uplink",
            icon="connection",
            is_done=publishes or bool(status["servers"]) or "destination" in kinds,
        ),
        FirstStep(
            "Get notified",
            "Receive a mail or a chat message when an alarm is raised.",
            address="connections?add=recipient",
            icon="bell",
            is_done="recipient" in kinds,
        ),
    ]
    naming = FirstStep(
        "Name this gateway",
        "Set its name, site and time zone, so that receivers can tell it from other gateways.",
        address="connections?add=gateway",
        icon="settings",
        is_done=status["gateway"] != STARTER_NAME,
    )
    return [] if all(step.is_done for step in steps) else [naming, *steps]


def _inner_levels(findings: list[dict[str, Any]]) -> dict[str, str]:
    """Return the level of each part that is drawn inside the gateway; it is empty for a healthy one."""
    levels = dict.fromkeys(_INNER_PARTS.values(), "")
    for finding in findings:
        part = _INNER_PARTS.get(finding["kind"]) or _INNER_PARTS.get(finding["id"])
        if part is not None and levels[part] != "bad":
            levels[part] = "bad" if finding["state"] == "down" else "uncertain"
    return levels


def _sentences(panels: list[FilledPanel], key: str) -> list[str]:
    return [panel.values[key] for panel in panels if panel.values.get(key)]


def _headline_link(cause: AttentionCause, parts: list[SitePart]) -> tuple[str, str]:
    """Return the sentence for a cause, and the address of its page, or else of the tables below."""
    page = f"{cause.kind}s/{quote(cause.name)}"
    if cause.kind in {"device", "tag"}:  # their names begin the sentence, and keep their case
        return cause.text, page
    table = "#losses" if (cause.kind, cause.name) == ("service", "losses") else "#findings"
    has_page = cause.kind in _KINDS_WITH_PAGE and any(part.address == page for part in parts)
    return cause.text[0].upper() + cause.text[1:], page if has_page else table


def _healthy_headline(status: Mapping[str, Any], panels: list[FilledPanel]) -> str:
    """Return the headline of a gateway without problems."""
    if not _has_inputs(status):
        return "No device is configured."
    return " ".join(_sentences(panels, "advice")) or "Everything works."


def _has_inputs(status: Mapping[str, Any]) -> bool:
    """Return whether the gateway has a tag or a source of documents."""
    has_tags = any(status["points"][level] for level in ("good", "uncertain", "bad"))
    return has_tags or any(component["kind"] == "source" for component in status["components"])


def _recent_messages(notices: list[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the log messages, the latest first. One that repeats is listed once, with its count."""
    worded = map(_worded_notice, reversed(notices))
    runs = (list(run) for _, run in groupby(worded, key=itemgetter("text", "facts")))
    return [{**run[0], "repeats": len(run)} for run in runs]


def _worded_notice(notice: Mapping[str, Any]) -> dict[str, Any]:
    """Return a log message as a sentence with its reason, and its other fields by their titles."""
    text, facts = notice.get("message", notice["text"]), dict(notice.get("fields", {}))
    if "alarm" in facts and "text" in facts:
        text = f"alarm: {facts.pop('text')}"
        facts.pop("value", None)  # the Alarms page has it with its unit
    if reason := facts.pop("reason", "") or facts.pop("error", ""):
        text = f"{text}: {reason}"
    return {
        **notice,
        "text": text[:1].upper() + text[1:],
        "facts": {
            name.replace("_", " ").capitalize(): value
            for name, value in facts.items()
            if value not in {"", "None"}
        },
    }
