"""All tags with their values, by device: searched and filtered by what stands in the address."""

from __future__ import annotations

from itertools import groupby
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from gateway.api.request import Caller, Request
from gateway.console.page import PageRequest
from gateway.console.tag_list import TagQuery, find_tags

ROWS_MAX: Final = 100  # in one page: it shows as soon as that of a small site


async def show_tags(asked: PageRequest) -> dict[str, Any]:
    """What its template needs."""
    request = Request(caller=Caller(), method="GET", path="", query=asked.request.url.query)
    query = msgspec.structs.replace(request.fields(TagQuery), limit=ROWS_MAX)
    found = find_tags(asked.image, query)
    return {
        "devices": [(name, list(rows)) for name, rows in groupby(found.rows, lambda row: row.group.device)],
        "count": found.count,
        "all": len(asked.image),
        "query": query,
        "last": query.first + len(found.rows),
        "before": _address(query, max(0, query.first - ROWS_MAX)) if query.first else "",
        "after": _address(query, query.first + ROWS_MAX) if query.first + ROWS_MAX < found.count else "",
        "recent": asked.image.recent,
    }


def _address(query: TagQuery, first: int) -> str:
    """Of another part of the same list."""
    fields = {"find": query.find, "device": query.device, "link": query.link, "only": query.only}
    return "tags?" + urlencode({name: text for name, text in fields.items() if text} | {"from": first})
