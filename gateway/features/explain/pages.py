"""The panel on a tag's console page that shows the steps from the device to the messages."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import quote

from gateway.console.page import PageRequest, Panel


async def _show_steps(request: PageRequest) -> dict[str, Any]:
    name = "{device}/{tag}".format_map(request.request.path_params)
    return {"explanation": await request.read("/explain", query=f"tag={quote(name)}")}


PAGES: Final = (Panel(slot="tag-details", template="tag_steps.html", show=_show_steps),)
