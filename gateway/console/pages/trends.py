"""The Trends page, which plots several tags over time. The URL holds the tags and the time range."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final
from urllib.parse import urlencode

from gateway.api.management.tags.tag_image import Row
from gateway.console.page import PageRequest

TAGS_MAX: Final = 8  # the same limit as in gateway/api/management/history.py
_TAG_NAME: Final = re.compile(r"(?!!)[^\s/+#{}*]{1,128}/[^\s/+#{}*]{1,200}")


async def show_trends(request: PageRequest) -> dict[str, Any]:
    """Return the template values for the Trends page."""
    names = list(dict.fromkeys(request.request.query_params.getlist("tag")))[:TAGS_MAX]
    rows: list[Row | None] = [request.image.find(name) for name in names]
    unknown = [name for name, row in zip(names, rows, strict=True) if row is None]
    recording = await read_recording(request, [row.name for row in rows if row is not None])
    has_history = recording.get("state") == "on"
    return {
        "rows": [row for row in rows if row is not None],
        "unknown": unknown,
        "past": [name for name in unknown if has_history and _TAG_NAME.fullmatch(name)],
        "tags_max": TAGS_MAX,
        "recording": recording,
        "actions": await request.fill("trend-actions"),
    }


async def read_recording(request: PageRequest, names: Iterable[str]) -> Any:
    """Return whether a history of these tags is kept, for `history_notice.html`."""
    return await request.read("/history/recording", query=urlencode([("tag", name) for name in names]))
