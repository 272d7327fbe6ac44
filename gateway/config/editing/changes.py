"""Compares two configurations entry by entry, for the summary of a draft."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, ClassVar, Literal

import msgspec

from gateway.config.editing.document import Path, is_same
from gateway.config.editing.entries import tag_nodes
from gateway.config.editing.style import WITH_TAGS
from gateway.config.editing.workspace import Workspace
from gateway.config.parsing.tree import Key, Mapping, Node, Sequence, to_python, without
from gateway.config.plugins.features import HOST_NAMED
from gateway.config.tags.tag_tables import TagTable


class Change(msgspec.Struct, frozen=True, gc=False):
    """An entry, such as a link, device, tag or rule, that was added, changed or removed."""

    openapi_name: ClassVar[str] = "DraftChange"

    op: Literal["add", "set", "remove"]
    path: tuple[str | int, ...]


def changes_between(before: Workspace, after: Workspace) -> list[Change]:
    """Return the entries that differ. A new or removed device is one change, whatever its tags."""
    return list(_sections(before, after))


def _sections(before: Workspace, after: Workspace) -> Iterator[Change]:
    for section in {**before.root.items, **after.root.items}:
        old, new = before.root.items.get(section), after.root.items.get(section)
        if section in HOST_NAMED:
            yield from _named((section,), _entries(before, old), _entries(after, new))
        elif isinstance(old, Sequence) or isinstance(new, Sequence):
            yield from _listed((section,), _items(old), _items(new))
        else:
            yield from _values((section,), _value(old), _value(new), depth=2)


def _entries(workspace: Workspace, section: Node | None) -> dict[Key, Node]:
    """Return the entries of a section, without the templates that come from maps."""
    return {
        key: node
        for key, node in (section.items.items() if isinstance(section, Mapping) else ())
        if workspace.name_of(node.place.file) in workspace.contents
    }


def _named(path: Path, before: dict[Key, Node], after: dict[Key, Node]) -> Iterator[Change]:
    for key in {**before, **after}:
        old, new = before.get(key), after.get(key)
        if old is None or new is None:
            yield Change("add" if old is None else "remove", (*path, key))
        elif (
            len(path) == 1 and path[0] in WITH_TAGS and isinstance(old, Mapping) and isinstance(new, Mapping)
        ):
            if not is_same(to_python(without(old, "tags")), to_python(without(new, "tags"))):
                yield Change("set", (*path, key))
            old_tags, new_tags = old.items.get("tags"), new.items.get("tags")
            if not (isinstance(old_tags, TagTable) and old_tags.has_same_text(new_tags)):
                yield from _named((*path, key, "tags"), dict(tag_nodes(old_tags)), dict(tag_nodes(new_tags)))
        elif not is_same(to_python(old), to_python(new)):
            yield Change("set", (*path, key))


def _listed(path: Path, old: list[Any], new: list[Any]) -> Iterator[Change]:
    while old and new and is_same(old[-1], new[-1]):
        del old[-1], new[-1]
    for index in range(max(len(old), len(new))):
        if index >= min(len(old), len(new)):
            yield Change("add" if index < len(new) else "remove", (*path, index))
        elif not is_same(old[index], new[index]):
            yield Change("set", (*path, index))


def _values(path: Path, old: Any, new: Any, *, depth: int) -> Iterator[Change]:
    """Compare a section's values. Collections of mappings, such as recipients, are compared by entry."""
    if is_same(old, new):
        return
    values = [value for value in (old, new) if value is not None]
    is_mapping = all(isinstance(value, dict) for value in values)
    children = [child for value in values for child in (value.values() if is_mapping else ())]
    if depth and children and (len(path) == 1 or all(isinstance(child, dict) for child in children)):
        for key in {**(old or {}), **(new or {})}:
            yield from _values((*path, key), (old or {}).get(key), (new or {}).get(key), depth=depth - 1)
    elif all(isinstance(value, list) and all(isinstance(item, dict) for item in value) for value in values):
        yield from _listed(path, old or [], new or [])
    else:
        yield Change("add" if old is None else "remove" if new is None else "set", path)


def _value(node: Node | None) -> Any:
    return None if node is None else to_python(node)


def _items(node: Node | None) -> list[Any]:
    value = _value(node)
    return value if isinstance(value, list) else [] if value is None else [value]
