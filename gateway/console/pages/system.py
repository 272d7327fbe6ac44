"""The gateway as a machine that somebody looks after."""

from __future__ import annotations

import asyncio
from typing import Any, Final
from urllib.parse import urlencode

from gateway.console.page import PageRequest
from gateway.console.parts import Parts

LEVELS: Final = ("debug", "info", "warning", "error")


async def show_system(asked: PageRequest, parts: Parts) -> dict[str, Any]:
    """Return the status, and the pages that this visitor finds below System."""
    listed = await asyncio.gather(*map(asked.is_listed, parts.pages))
    entries = [(page.path, page.system) for page, shown in zip(parts.pages, listed, strict=True) if shown]
    return {"status": await asked.read("/status"), "entries": entries, "errors": parts.errors}


async def show_logs(asked: PageRequest) -> dict[str, Any]:
    """The newest lines, by level and words."""
    parameters = asked.request.query_params
    level = parameters.get("level", "info")
    wanted = {"level": level if level in LEVELS else "info", "find": parameters.get("find", "")}
    found = await asked.read("/logs", query=urlencode(wanted))
    return {"lines": found["lines"], "levels": LEVELS, **wanted}


async def show_audit(asked: PageRequest) -> dict[str, Any]:
    """Who did what."""
    find = asked.request.query_params.get("find", "")
    found = await asked.read("/audit", query=urlencode({"find": find}))
    return {"deeds": found["deeds"], "find": find}


async def show_jobs(asked: PageRequest) -> dict[str, Any]:
    """What lasts longer than a request."""
    return {"jobs": (await asked.read("/jobs"))["jobs"]}


async def show_certificate(_asked: PageRequest) -> dict[str, Any]:
    """Its script asks the console."""
    return {}


async def show_about(asked: PageRequest) -> dict[str, Any]:
    """Versions and licences."""
    return {"about": await asked.read("/about")}
