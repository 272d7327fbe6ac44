"""Lists the entries of the collections that the page Connections shows."""

from __future__ import annotations

import sys
from typing import Any, ClassVar, Final

import msgspec

from gateway.config.editing.editable import LINKS, SERVERS
from gateway.config.editing.entries import Entries, EntryView
from gateway.config.kinds import Kinds
from gateway.core.feature import Collection

_TEXT_MAX: Final = 120  # characters of a value in a summary


class ListedEntry(msgspec.Struct, kw_only=True):
    """An entry of a collection, with its main settings as text."""

    openapi_name: ClassVar[str] = "ListedEntry"

    path: tuple[str | int, ...]
    name: str
    summary: list[tuple[str, str]]
    is_read_only: bool
    state: str = ""  # compared with the files on disk: new, changed, or empty


class Listing(msgspec.Struct, frozen=True, kw_only=True):
    """One page of a collection."""

    openapi_name: ClassVar[str] = "CollectionListing"

    collection: Collection
    total: int
    entries: list[ListedEntry]


def list_collection(
    entries: Entries, kinds: Kinds, collection: Collection, *, offset: int, limit: int, query: str
) -> Listing:
    """Return one page of the entries whose name or text contains `query`. This blocks."""
    path = collection.path
    views: list[EntryView]
    if collection.layout == "single":
        single = entries.page(path, limit=0)
        views = [] if single.value is None or query else [single]
        total = len(views)
    elif collection in (LINKS, SERVERS):
        views = entries.page(path, limit=sys.maxsize, query=query).entries
        views = [view for view in views if _is_server(view.value, kinds) == (collection == SERVERS)]
        total, views = len(views), views[offset : offset + limit]
    else:
        page = entries.page(path, offset=offset, limit=limit, query=query)
        total, views = page.total, page.entries
    listed = [
        ListedEntry(
            path=path if collection.layout == "single" else (*path, view.key),
            name=str(view.key),
            summary=_summary(view.value, collection),
            is_read_only=bool(view.read_only),
        )
        for view in views
    ]
    return Listing(collection=collection, total=total, entries=listed)


def _is_server(link: Any, kinds: Kinds) -> bool:
    if not isinstance(link, dict) or "role" not in link or str(link.get("driver")) not in kinds.drivers:
        return False
    server = kinds.drivers[link["driver"]].server
    return server is not None and bool(link["role"] == server.role)


def _summary(value: Any, collection: Collection) -> list[tuple[str, str]]:
    if not isinstance(value, dict):
        return [] if value is None else [("", _text(value))]
    return [(key, _text(value[key])) for key in collection.summary if value.get(key) is not None]


def _text(value: Any) -> str:
    if isinstance(value, list) and value and all(isinstance(item, dict) for item in value):
        value = [" ".join(map(str, item)) for item in value]
    text = ", ".join(map(str, value)) if isinstance(value, dict | list) else str(value)
    return text if len(text) <= _TEXT_MAX else f"{text[:_TEXT_MAX]}…"
