"""The gateway as a machine that somebody looks after."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import urlencode

from gateway.console.page import PageRequest

LEVELS: Final = ("debug", "info", "warning", "error")


async def show_system(asked: PageRequest) -> dict[str, Any]:
    """Where everything is that is no daily business."""
    status = await asked.read("/status")
    is_in_fleet = "fleet" in status.get("services", {})
    keeps_fleet = is_in_fleet and (await asked.ask("GET", "/fleet", query="limit=0")).code != 404
    return {"status": status, "keeps_fleet": keeps_fleet}


async def show_cluster(asked: PageRequest) -> dict[str, Any]:
    """Who takes part, and who leads."""
    status = await asked.read("/status")
    return {"cluster": status.get("cluster"), "may_act": asked.visitor.may("engineer")}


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


async def show_backup(asked: PageRequest) -> dict[str, Any]:
    """Those that are under way, and those that can be loaded."""
    jobs = (await asked.read("/jobs"))["jobs"]
    return {"jobs": [job for job in jobs if job["what"] == "backup"]}


async def show_certificate(_asked: PageRequest) -> dict[str, Any]:
    """Its script asks the console."""
    return {}


async def show_about(asked: PageRequest) -> dict[str, Any]:
    """Versions and licences."""
    return {"about": await asked.read("/about")}
