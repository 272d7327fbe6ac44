"""Converts between the identities in the files of dashboards and trend views, and the current names."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeVar

from msgspec.structs import replace

from gateway.core.identity import Identities
from gateway.features.dashboards.model import Dashboard, Saved, TrendView

Item = TypeVar("Item", bound=Saved)

# Marks an identity whose name now belongs to another tag or device, which the widget must not show or write.
_REMOVED: Final = ".removed"


def with_names(item: Item, identities: Identities) -> Item:
    """Return a stored item with the current names of its tags and devices."""
    return _convert(item, lambda identity: identities.name_of(identity) or identity + _REMOVED)


def with_identities(item: Item, identities: Identities) -> Item:
    """Return an item as it is stored. This reverses `with_names`."""

    def identity_of(name: str) -> str:
        stem = name.removesuffix(_REMOVED)
        return stem if stem != name and identities.name_of(stem) is None else identities.of(name)

    return _convert(item, identity_of)


def _convert(item: Item, convert: Callable[[str], str]) -> Item:
    def tags(names: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(dict.fromkeys(map(convert, names)))

    changes: dict[str, Any] = {}
    if isinstance(item, TrendView):
        changes["tags"] = tags(item.tags)
    elif isinstance(item, Dashboard):
        changes["widgets"] = tuple(
            replace(widget, tags=tags(widget.tags), device=widget.device and convert(widget.device))
            for widget in item.widgets
        )
    return replace(item, **changes)
