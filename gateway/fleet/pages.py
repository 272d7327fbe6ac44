"""The console pages for the fleet that this gateway serves, and for this gateway's own updates."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from gateway.api.request import ApiError
from gateway.console.page import Page, PageRequest, Panel, SystemEntry
from gateway.core.formatting import duration, size

GATEWAYS_SHOWN: Final = 100
AUDIT_LINES_SHOWN: Final = 500


async def show_fleet_tokens(request: PageRequest) -> dict[str, Any]:
    """Return the tokens, newest first, or why the fleet server does not list them."""
    try:
        tokens = (await request.read("/fleet/tokens"))[::-1]
    except ApiError as rejection:
        if rejection.problem.status not in {404, 409, 503}:
            raise
        return {"tokens": [], "error": rejection.problem.detail, "groups": []}
    fleet, _ = await _read(request, "/fleet", "limit=0")
    return {"tokens": tokens, "error": "", "groups": _groups(fleet)}


def _groups(fleet: dict[str, Any] | None) -> list[str]:
    """Return the groups to which something is published, or awaits approval."""
    if fleet is None:
        return []
    current = (rollout for rollout in fleet["rollouts"] if rollout["state"] != "replaced")
    published = {group for rollout in current for group in rollout["groups"]}
    return sorted(published | {pending["group"] for pending in fleet["awaiting"]})


async def show_stopped_rollouts(request: PageRequest) -> dict[str, Any]:
    """Return the stopped roll-outs for the Overview of a fleet server."""
    fleet = (await _read(request, "/fleet", "limit=0"))[0] if await _is_in_fleet(request) else None
    if fleet is None:
        return {"stopped": []}
    from gateway.fleet.server.views import is_by_operator

    stopped = [rollout for rollout in fleet["rollouts"] if rollout["state"] == "stopped"]
    has_failed = any(not is_by_operator(rollout["reason"]) for rollout in stopped)
    return {
        "stopped": stopped,
        "is_by_operator": is_by_operator,
        "advice": "This gateway works, but a roll-out has stopped." if has_failed else "",
    }


async def show_fleet(page_request: PageRequest) -> dict[str, Any]:
    """Return the fleet page's data: roll-outs, versions, and the gateways that match the filter."""
    from gateway.fleet.agent.views import EXPIRY_WARNING_S  # imported lazily: only needed in a fleet
    from gateway.fleet.condition_text import format_condition
    from gateway.fleet.report import saved_copies_version
    from gateway.fleet.server.views import GatewayView, is_by_operator

    parameters = page_request.request.query_params
    find, attention = parameters.get("find", "")[:200], "attention" in parameters
    query = urlencode({"find": find, "attention": attention, "limit": GATEWAYS_SHOWN})
    fleet, error = await _read(page_request, "/fleet", query)
    gateways = msgspec.convert(fleet["gateways"], list[GatewayView]) if fleet else []
    files, _ = (
        await _read(page_request, "/fleet/files")
        if fleet and page_request.visitor.may("administrator")
        else ([], "")
    )
    return {
        "gateways": [(gateway, format_condition(gateway.condition)) for gateway in gateways],
        "files": files or [],
        "duration": duration,
        "size": size,
        "fleet": fleet,
        "groups": _groups(fleet),
        "saved_copies_version": saved_copies_version,
        "is_by_operator": is_by_operator,
        "fleet_error": error,
        "find": find,
        "attention": attention,
        "query": page_request.request.url.query,
        "expires_soon": fleet and 0 < fleet["expires_ms"] < fleet["now_ms"] + 1000 * EXPIRY_WARNING_S,
    }


async def show_fleet_audit(page_request: PageRequest) -> dict[str, Any]:
    """Return the audit page's data: the newest records that contain all search terms."""
    find = page_request.request.query_params.get("find", "")
    lines, error = await _read(page_request, "/fleet/audit")
    terms = find.casefold().split()
    matching = [
        line
        for line in reversed(lines or ())
        if all(term in f"{line['by']} {line['did']}".casefold() for term in terms)
    ]
    return {"lines": matching[:AUDIT_LINES_SHOWN], "fleet_error": error, "find": find}


async def show_updates(page_request: PageRequest) -> dict[str, Any]:
    """Return the updates page's data: what this gateway runs, and its pending updates."""
    from gateway.fleet.agent.views import AgentView  # imported lazily: only needed in a fleet
    from gateway.fleet.report import saved_copies_version
    from gateway.fleet.server.views import is_by_operator

    agent, error = await _read(page_request, "/updates")
    return {
        "agent": agent and msgspec.convert(agent, AgentView),
        "fleet_error": error,
        "saved_copies_version": saved_copies_version,
        "is_by_operator": is_by_operator,
    }


async def _read(page_request: PageRequest, path: str, query: str = "") -> tuple[Any, str]:
    """Return a route's result and an empty string, or None and why the server or agent is unavailable."""
    try:
        return await page_request.read(path, query=query), ""
    except ApiError as rejection:
        if rejection.problem.status not in {404, 409, 503}:
            raise
        return None, rejection.problem.detail


async def _is_in_fleet(request: PageRequest) -> bool:
    return "fleet" in (await request.glance("/status")).get("services", {})


async def _is_fleet_server(request: PageRequest) -> bool:
    return (
        await _is_in_fleet(request) and (await request.call_api("GET", "/fleet", query="limit=0")).code != 404
    )


PAGES: Final = (
    Page(
        path="/system/fleet",
        template="fleet.html",
        show=show_fleet,
        system=SystemEntry(
            "Fleet", "the version that each gateway runs, and the progress of each roll-out", _is_fleet_server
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
            "Updates", "installed versions, pending updates, and updates on a USB stick", _is_in_fleet
        ),
        order=21,
        scripts=("forms.js",),
    ),
    Panel(slot="overview", template="overview_rollouts.html", show=show_stopped_rollouts),
)
