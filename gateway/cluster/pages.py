"""Applications that use the site's store, for administrators."""

from __future__ import annotations

from typing import Any

from gateway.console.page import PageRequest


async def show_applications(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    applications = await asked.read("/applications")
    return {"applications": [{**one, "fields": _fields_of(one)} for one in applications]}


def _fields_of(one: dict[str, Any]) -> dict[str, Any]:
    """What the form shows for a change."""
    return {
        "id": one["id"],
        "may": "\n".join(one["may"]),
        "until_ms": one["until_ms"] or "",
        "stored_bytes_max": one["stored_bytes_max"] / 1e6 or "",
        "calls_per_s": one["calls_per_s"] or "",
    }
