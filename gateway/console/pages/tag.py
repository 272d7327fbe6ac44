"""One tag: its value and trend, who changed it, and the panels of features."""

from __future__ import annotations

import asyncio
from typing import Any, Final
from urllib.parse import quote

from msgspec.structs import replace

from gateway.api.management.tag_image import Row
from gateway.api.request import Refused
from gateway.console.page import PageRequest

CHANGES: Final = 10


async def show_tag(asked: PageRequest) -> dict[str, Any]:
    """What its template needs. Parts that load themselves anew ask for nothing else."""
    device, tag = (asked.request.path_params[name] for name in ("device", "tag"))
    row = asked.image.find(f"{device}/{tag}")
    if row is None and not asked.image.is_live:
        raise Refused(503, "the gateway does not tell any values now")
    if row is None:
        raise Refused(404, f"there is no tag {device}/{tag}")
    if row.tag.writable:  # after a write of 12.4, the page must not show 12 because of the deadband
        row = replace(row, tag=replace(row.tag, decimals=None))
    if asked.visitor.kind == "display":  # it only looks, also where a viewer may set the tag
        row = replace(row, tag=replace(row.tag, writable=False))
    part = asked.request.headers.get("hx-target", "")
    found: dict[str, Any] = {"row": row, "details": (), "notices": (), "held": (), "changes": ()}
    if part != "people":
        found["details"] = await asked.fill("tag-details")
    if part != "way":
        found |= await _people(asked, row)
    return found


async def _people(asked: PageRequest, row: Row) -> dict[str, Any]:
    notices, held, changes = await asyncio.gather(
        asked.fill("tag-notices"),
        asked.read("/interventions"),
        asked.read("/changes", query=f"limit={CHANGES}&tag={quote(row.name)}"),
    )
    return {
        "notices": notices,
        "held": [one for one in held["interventions"] if one["tag"] == row.name],
        "changes": changes["changes"],
    }
