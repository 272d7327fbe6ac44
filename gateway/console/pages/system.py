"""The System page and its subpages: logs, audit log, jobs, certificate and versions."""

from __future__ import annotations

import asyncio
from typing import Any, Final
from urllib.parse import urlencode

from gateway.console.page import PageRequest
from gateway.console.parts import Parts

LEVELS: Final = ("debug", "info", "warning", "error")


async def show_system(request: PageRequest, parts: Parts) -> dict[str, Any]:
    """Return the gateway's status and the System subpages that this visitor can open."""
    listed = await asyncio.gather(*map(request.is_listed, parts.pages))
    entries = [
        (page.path, page.system) for page, is_listed in zip(parts.pages, listed, strict=True) if is_listed
    ]
    return {"status": await request.read("/status"), "entries": entries, "errors": parts.errors}


async def show_logs(request: PageRequest) -> dict[str, Any]:
    """Return the newest log lines, filtered by level and search terms."""
    parameters = request.request.query_params
    level = parameters.get("level", "info")
    filters = {"level": level if level in LEVELS else "info", "find": parameters.get("find", "")}
    logs = await request.read("/logs", query=urlencode(filters))
    return {"lines": logs["lines"], "levels": LEVELS, **filters}


async def show_audit(request: PageRequest) -> dict[str, Any]:
    """Return the audit records that match the search terms."""
    find = request.request.query_params.get("find", "")
    audit = await request.read("/audit", query=urlencode({"find": find}))
    records = [
        {**record, "did": record["did"].replace(" (asked)", " (requested)")} for record in audit["deeds"]
    ]
    return {"records": records, "find": find}


async def show_jobs(request: PageRequest) -> dict[str, Any]:
    """Return the background jobs."""
    return {"jobs": (await request.read("/jobs"))["jobs"]}


async def show_certificate(_request: PageRequest) -> dict[str, Any]:
    """Return no values: the page's script loads the certificate from the API."""
    return {}


async def show_certificates(request: PageRequest) -> dict[str, Any]:
    """Return the certificates of links, servers and uplinks."""
    return dict(await request.read("/certificates"))


async def show_about(request: PageRequest) -> dict[str, Any]:
    """Return the versions and licences for the About page."""
    return {"about": await request.read("/about")}
