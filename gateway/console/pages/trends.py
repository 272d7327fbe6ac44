"""Several tags over time: which ones and from when to when stands in the address."""

from __future__ import annotations

from typing import Any, Final

from gateway.api.management.tag_image import Row
from gateway.console.page import PageRequest

TAGS_MAX: Final = 8  # as gateway/api/management/history.py


async def show_trends(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    names = list(dict.fromkeys(asked.request.query_params.getlist("tag")))[:TAGS_MAX]
    rows: list[Row | None] = [asked.image.find(name) for name in names]
    return {
        "rows": [row for row in rows if row is not None],
        "unknown": [name for name, row in zip(names, rows, strict=True) if row is None],
        "tags_max": TAGS_MAX,
    }
