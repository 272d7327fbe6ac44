"""The console's panels with a tag's processing steps, and with an example of an uplink's messages."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import quote

from gateway.api.request import ApiError
from gateway.console.page import PageRequest, Panel


async def _show_steps(request: PageRequest) -> dict[str, Any]:
    name = "{device}/{tag}".format_map(request.request.path_params)
    try:
        return {"explanation": await request.read("/explain", query=f"tag={quote(name)}")}
    except ApiError as error:
        if error.problem.status not in {400, 404}:  # it has just been renamed or removed
            raise
        return {"explanation": None}


async def _show_example(request: PageRequest) -> dict[str, Any]:
    uplink = request.request.path_params["uplink"]
    try:
        explanation = await request.read(f"/explain/uplinks/{quote(uplink, safe='')}")
    except ApiError as error:
        if error.problem.status != 404:
            raise
        return {"example_tag": "", "example": None}
    messages = (message for message in explanation.get("messages", ()) if message["uplink"] == uplink)
    return {"example_tag": explanation["tag"], "example": next(messages, None)}


PAGES: Final = (
    Panel(slot="tag-details", template="tag_steps.html", show=_show_steps),
    Panel(slot="uplink-details", template="uplink_example.html", show=_show_example),
)
