"""Removes the keys of a template's tag that no longer apply after a device has overridden others."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeAlias

from gateway.config.parsing.tree import FilePosition, Key, Mapping, Node, to_python, without

ObsoleteKeys: TypeAlias = Callable[[dict[str, Any], dict[str, Any]], Iterable[str]]
"""Given a template's tag and the merged tag, both unvalidated, returns the keys not to inherit."""


def drop_obsolete_keys(
    tags: Mapping, device: Mapping, template: dict[Key, tuple[FilePosition, Node]], find: ObsoleteKeys
) -> None:
    """Update `tags`, the merged tags of `device`. Keys that the device's own tag sets are kept."""
    merged_tags, own_tags = tags.items, device.items.get("tags")
    if not isinstance(own_tags, Mapping):
        return
    for name in own_tags.items.keys() & template.keys():
        base, own, merged = template[name][1], own_tags.items[name], merged_tags.get(name)
        if isinstance(base, Mapping) and isinstance(own, Mapping) and isinstance(merged, Mapping):
            obsolete = set(find(to_python(base), to_python(merged))).difference(own.items)
            merged_tags[name] = without(merged, *obsolete)
