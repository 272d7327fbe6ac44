"""The Translation page, which shows how pasted registers, messages and documents are translated."""

from __future__ import annotations

from typing import Any, Final

from gateway.console.page import PageRequest

NAMES_MAX: Final = 1000  # maximum number of tag names offered for autocompletion


async def show_translation(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Translation page."""
    catalogue = request.image.catalogue
    groups = () if catalogue is None else catalogue.groups
    names = [f"{group.device}/{tag.name}" for group in groups if group.link for tag in group.tags]
    tag = request.request.query_params.get("tag", "")
    return {
        "maps": await request.read("/maps"),
        "devices": list(dict.fromkeys(group.device for group in groups if group.link)),
        "tags": names[:NAMES_MAX],
        "tag": tag,
        "is_known_tag": request.image.find(tag) is not None,
    }
