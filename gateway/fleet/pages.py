"""The fleet that this gateway keeps, and this gateway's own updates."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from gateway.api.request import Refused
from gateway.console.page import Page, PageRequest, SystemEntry
from gateway.core.figures import duration, size
from gateway.fleet.token_pages import show_fleet_tokens

GATEWAYS_SHOWN: Final = 100
AUDIT_LINES_SHOWN: Final = 500


async def show_fleet(asked: PageRequest) -> dict[str, Any]:
    """Roll-outs, versions, and the gateways that fit the filter."""
    from gateway.fleet.agent.views import EXPIRY_WARNING_S  # only a site in a fleet loads it
    from gateway.fleet.condition_text import format_condition
    from gateway.fleet.server.views import GatewayView

    parameters = asked.request.query_params
    find, attention = parameters.get("find", "")[:200], "attention" in parameters
    query = urlencode({"find": find, "attention": attention, "limit": GATEWAYS_SHOWN})
    fleet, trouble = await _read(asked, "/fleet", query)
    gateways = msgspec.convert(fleet["gateways"], list[GatewayView]) if fleet else []
    files, _ = (
        await _read(asked, "/fleet/files") if fleet and asked.visitor.may("administrator") else ([], "")
    )
    return {
        "gateways": [(gateway, format_condition(gateway.condition)) for gateway in gateways],
        "files": files or [],
        "duration": duration,
        "size": size,
        "fleet": fleet,
        "trouble": trouble,
        "find": find,
        "attention": attention,
        "query": asked.request.url.query,
        "expires_soon": fleet and 0 < fleet["expires_ms"] < fleet["now_ms"] + 1000 * EXPIRY_WARNING_S,
    }


async def show_fleet_audit(asked: PageRequest) -> dict[str, Any]:
    """The newest lines that have the words."""
    find = asked.request.query_params.get("find", "")
    lines, trouble = await _read(asked, "/fleet/audit")
    words = find.casefold().split()
    found = [
        line
        for line in reversed(lines or ())
        if all(word in f"{line['by']} {line['did']}".casefold() for word in words)
    ]
    return {"lines": found[:AUDIT_LINES_SHOWN], "trouble": trouble, "find": find}


async def show_updates(asked: PageRequest) -> dict[str, Any]:
    """What this gateway runs, and what is on its way."""
    from gateway.fleet.agent.views import AgentView  # only a site in a fleet loads it

    agent, trouble = await _read(asked, "/updates")
    return {"agent": agent and msgspec.convert(agent, AgentView), "trouble": trouble}


async def _read(asked: PageRequest, path: str, query: str = "") -> tuple[Any, str]:
    """What the route says, or why server or agent is not there."""
    try:
        return await asked.read(path, query=query), ""
    except Refused as refused:
        if refused.problem.status not in {404, 409, 503}:
            raise
        return None, refused.problem.detail


async def _is_in_fleet(request: PageRequest) -> bool:
    return "fleet" in (await request.glance("/status")).get("services", {})


async def _is_fleet_server(request: PageRequest) -> bool:
    return await _is_in_fleet(request) and (await request.ask("GET", "/fleet", query="limit=0")).code != 404


PAGES: Final = (
    Page(
        path="/system/fleet",
        template="fleet.html",
        show=show_fleet,
        system=SystemEntry(
            "Fleet", "which gateway runs what, and how far each roll-out is", _is_fleet_server
        ),
        order=20,
        scripts=("forms.js",),
    ),
    Page(
        path="/system/fleet-tokens",
        template="fleet_tokens.html",
        show=show_fleet_tokens,
        role="administrator",
        scripts=("forms.js",),
    ),
    Page(path="/system/fleet-audit", template="fleet_audit.html", show=show_fleet_audit, role="engineer"),
    Page(
        path="/system/updates",
        template="updates.html",
        show=show_updates,
        system=SystemEntry(
            "Updates", "what this gateway runs, what it waits for, and updates on a stick", _is_in_fleet
        ),
        order=21,
        scripts=("forms.js",),
    ),
)
