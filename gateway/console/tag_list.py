"""Which tags somebody wants to see, and in which order: for the page and for the API."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, Final, Literal

import msgspec

from gateway.api.management.tag_image import Row, TagImage

ROWS_MAX: Final = 200  # in one answer, unless more are wanted
_LEVELS: Final = {"bad": 0, "uncertain": 1, "good": 2}
_KEYS: Final[dict[str, Callable[[Row], Any]]] = {
    "name": lambda row: row.name,
    "quality": lambda row: _LEVELS[row.level],
    "time": lambda row: -row.time_ms,
}


class TagQuery(msgspec.Struct, frozen=True, kw_only=True):
    """What stands behind `?` in an address."""

    find: str = ""  # words in the device, the tag, its description or its link: all of them
    device: str = ""
    link: str = ""
    only: Literal["", "faults", "writable"] = ""
    sort: Literal["", "name", "quality", "time"] = ""  # else as in the configuration; worst and newest first
    first: Annotated[int, msgspec.Meta(ge=0)] = msgspec.field(default=0, name="from")
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = ROWS_MAX


class TagPage(msgspec.Struct, frozen=True, kw_only=True):
    """Some of the tags that fit."""

    rows: list[Row]
    count: int  # that fit


def find_tags(image: TagImage, query: TagQuery) -> TagPage:
    """By what the console knows now."""
    if query == TagQuery(first=query.first, limit=query.limit):
        return TagPage(rows=list(image.rows(query.first, query.limit)), count=len(image))
    words = query.find.lower().split()
    rows = [row for row in image.rows() if _fits(row, query, words)]
    if query.sort:
        rows.sort(key=_KEYS[query.sort])
    return TagPage(rows=rows[query.first : query.first + query.limit], count=len(rows))


def _fits(row: Row, query: TagQuery, words: list[str]) -> bool:
    if query.only == "faults" and not row.quality:
        return False
    if query.only == "writable" and not row.tag.writable:
        return False
    if (query.device and row.group.device != query.device) or (query.link and row.group.link != query.link):
        return False
    if not words:
        return True
    text = f"{row.name} {row.tag.description} {row.group.link}".lower()
    return all(word in text for word in words)
