"""The account page (own password and sessions) and the Users page (all users, tokens and sessions)."""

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
    "viewer": "read-only access",
    "operator": "writes tags and acknowledges alarms",
    "engineer": "also changes the configuration",
    "administrator": "also manages users and tokens",
}


async def show_account(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the user's own account page."""
    has_sessions = request.visitor.kind in {"session", "proxy"}
    sessions = await request.read("/sessions") if has_sessions else []
    return {"sessions": [_session_view(session) for session in sessions]}


async def show_users(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Users page."""
    sessions = await request.read("/sessions", query="all=true")
    return {
        "users": await request.read("/users"),
        "tokens": await request.read("/tokens"),
        "sessions": [_session_view(session) for session in sessions],
        "roles": ROLES,
    }


def _session_view(session: dict[str, Any]) -> dict[str, Any]:
    return {**session, "browser": browser_name(session["agent"]), "idle": _idle(session["idle_s"])}


def browser_name(agent: str) -> str:
    """Return a short name for a User-Agent, such as "Firefox on Windows", or its product name if it is
    unknown.
    """
    browser = next((name for mark, name in _BROWSERS if mark in agent), "")
    system = next((name for mark, name in _SYSTEMS if mark in agent), "")
    if browser and system:
        return f"{browser} on {system}"
    return re.split(r"[/\s]", agent, maxsplit=1)[0][:40] or "a program"


def _idle(seconds: int) -> str:
    if seconds < 120:
        return "now"
    return f"{seconds // 60} min ago" if seconds < 7200 else f"{seconds // 3600} h ago"
