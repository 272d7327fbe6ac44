"""The page of one tag: its value, trend, recent changes and the panels that features add."""

from __future__ import annotations

import asyncio
from typing import Any, Final
from urllib.parse import quote

from msgspec.structs import replace

from gateway.api.management.tags.tag_image import Row
from gateway.api.request import ApiError
from gateway.console.page import PageRequest
from gateway.console.pages.diagnosis import diagnose_tag
from gateway.console.pages.trends import read_recording
from gateway.core.encoding.float32 import shortest_floats
from gateway.core.shown_state import state_version

CHANGES: Final = 10


async def show_tag(request: PageRequest) -> dict[str, Any]:
    """Return the template values for a tag's page.

    A partial refresh fetches only the data for its own part.
    """
    device, tag = (request.request.path_params[name] for name in ("device", "tag"))
    row = request.image.find(f"{device}/{tag}")
    if row is None and not request.image.is_live:
        raise ApiError(503, "no live values from the gateway")
    if row is None:
        raise ApiError(404, f"unknown tag {device}/{tag}")
    if row.tag.writable:  # after a write of 12.4, the page must not show 12 because of the deadband
        row = replace(row, tag=replace(row.tag, decimals=None))
    if request.visitor.kind == "display":  # a display is read-only, even if viewers can write the tag
        row = replace(row, tag=replace(row.tag, writable=False))
    part = request.request.headers.get("hx-target", "")
    context: dict[str, Any] = {
        "row": row,
        "tag_path": ["devices", device, "tags", tag],  # of its entry in the configuration
        "recording": {},
        "diagnosis": None,
        "overrides_version": "",
        **dict.fromkeys(("actions", "warnings", "status", "details", "notices", "overrides", "changes"), ()),
    }
    is_whole = part not in {"status", "people", "way", "why"}
    if (is_whole or part == "why") and row.level != "good":
        context |= await _diagnosis(request, row)
    if is_whole:
        context["actions"] = await request.fill("tag-actions")
        context["warnings"] = await request.fill("tag-warnings")
        context["recording"] = await read_recording(request, [row.name])
    if is_whole or part == "status":
        context["status"] = await request.fill("tag-status")
    if is_whole or part == "way":
        context["details"] = await request.fill("tag-details")
    if is_whole or part == "people":
        context |= await _manual_changes(request, row)
    return context


async def _diagnosis(request: PageRequest, row: Row) -> dict[str, Any]:
    diagnosis = await diagnose_tag(request, row.name)
    if good := diagnosis["last_good"]:
        [good["value"]] = shortest_floats([good["value"]])  # the digits that the live value had
    return {"diagnosis": diagnosis if diagnosis["cause"] else None}


async def _manual_changes(request: PageRequest, row: Row) -> dict[str, Any]:
    notices, interventions, changes = await asyncio.gather(
        request.fill("tag-notices"),
        request.read("/interventions"),
        request.read("/changes", query=f"limit={CHANGES}&tag={quote(row.name)}"),
    )
    overrides = [override for override in interventions["interventions"] if override["tag"] == row.name]
    return {
        "notices": notices,
        "overrides": overrides,
        "overrides_version": state_version([(item["kind"], item["by"], item["since"]) for item in overrides]),
        "changes": changes["changes"],
    }
