"""The Trends page, which plots several tags over time. The URL holds the tags and the time range."""

from __future__ import annotations

from typing import Any, Final

from gateway.api.management.tag_image import Row
from gateway.console.page import PageRequest

TAGS_MAX: Final = 8  # the same limit as in gateway/api/management/history.py


async def show_trends(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Trends page."""
    names = list(dict.fromkeys(request.request.query_params.getlist("tag")))[:TAGS_MAX]
    rows: list[Row | None] = [request.image.find(name) for name in names]
    return {
        "rows": [row for row in rows if row is not None],
        "unknown": [name for name, row in zip(names, rows, strict=True) if row is None],
        "tags_max": TAGS_MAX,
    }
