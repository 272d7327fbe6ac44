"""One's own password and sessions; for administrators all users, tokens and sessions."""

from __future__ import annotations

import re
from typing import Any, Final

from gateway.console.page import PageRequest

_BROWSERS: Final = (
    ("Edg", "Edge"),
    ("OPR", "Opera"),
    ("SamsungBrowser", "Samsung"),
    ("Firefox", "Firefox"),
    ("Chrom", "Chrome"),
    ("Safari", "Safari"),
)
_SYSTEMS: Final = (
    ("Android", "Android"),
    ("iPhone", "iPhone"),
    ("iPad", "iPad"),
    ("Windows", "Windows"),
    ("Mac OS", "macOS"),
    ("CrOS", "ChromeOS"),
    ("Linux", "Linux"),
)
ROLES: Final = {
    "viewer": "sees everything, changes nothing",
    "operator": "sets tags, acknowledges alarms",
    "engineer": "also changes the configuration",
    "administrator": "also decides who comes in",
}


async def show_you(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    has_sessions = asked.visitor.kind in {"session", "proxy"}
    sessions = await asked.read("/sessions") if has_sessions else []
    return {"sessions": [_shown(one) for one in sessions]}


async def show_users(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    sessions = await asked.read("/sessions", query="all=true")
    return {
        "users": await asked.read("/users"),
        "tokens": await asked.read("/tokens"),
        "sessions": [_shown(one) for one in sessions],
        "roles": ROLES,
    }


def _shown(session: dict[str, Any]) -> dict[str, Any]:
    return {**session, "browser": browser_name(session["agent"]), "idle": _idle(session["idle_s"])}


def browser_name(agent: str) -> str:
    """What people call it: "Firefox on Windows". Others as they call themselves."""
    browser = next((name for mark, name in _BROWSERS if mark in agent), "")
    system = next((name for mark, name in _SYSTEMS if mark in agent), "")
    if browser and system:
        return f"{browser} on {system}"
    return re.split(r"[/\s]", agent, maxsplit=1)[0][:40] or "a program"


def _idle(seconds: int) -> str:
    if seconds < 120:
        return "now"
    return f"{seconds // 60} min ago" if seconds < 7200 else f"{seconds // 3600} h ago"
