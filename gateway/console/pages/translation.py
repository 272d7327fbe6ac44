"""What maps and tags make of registers, messages and documents that somebody pastes."""

from __future__ import annotations

from typing import Any, Final

from gateway.console.page import PageRequest

NAMES_MAX: Final = 1000  # that the browser suggests


async def show_translation(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    catalogue = asked.image.catalogue
    groups = () if catalogue is None else catalogue.groups
    names = [f"{group.device}/{tag.name}" for group in groups if group.link for tag in group.tags]
    return {
        "maps": await asked.read("/maps"),
        "devices": list(dict.fromkeys(group.device for group in groups if group.link)),
        "tags": names[:NAMES_MAX],
        "tag": asked.request.query_params.get("tag", ""),
    }
