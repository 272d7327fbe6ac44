"""Computes the version of a configuration: a digest of its content that is unaffected by formatting."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Any

import msgspec

from gateway.config.parsing.tree import Key, Mapping, Node, to_python, without
from gateway.config.tags.tag_tables import AT, DESCRIPTION, TagTable


def version_of(root: Mapping, device_entry: Callable[[Key], bytes | None]) -> str:
    """Return the version as 16 hex digits, independent of key order.

    `device_entry` returns a device's cached `entry`, if any.
    """
    digest = hashlib.sha256()
    for key, node in sorted(root.items.items(), key=lambda item: str(item[0])):
        digest.update(_canonical(key))
        if not isinstance(node, Mapping):
            digest.update(_canonical(to_python(node)))
            continue
        for name in sorted(node.items, key=lambda name: (str(name), type(name).__name__)):
            cached = device_entry(name) if key == "devices" else None
            digest.update(cached or entry(name, node.items[name]))
    return digest.hexdigest()[:16]


def entry(name: Key, node: Node) -> bytes:
    """Return the canonical bytes that one entry of a section contributes to the version."""
    if not isinstance(node, Mapping) or not isinstance(table := node.items.get("tags"), TagTable):
        return _canonical({name: to_python(node)})
    device = _text_keys({name: to_python(without(node, "tags"))})
    device[_text_key(name)][_text_key("tags")] = _table_with_text_keys(table)
    return _encode(device)


def _table_with_text_keys(table: TagTable) -> dict[str, Any]:
    """Return `_text_keys(to_python(table))` without building the table's tree."""
    at_key, description_key, prefix = _text_key(AT), _text_key(DESCRIPTION), _text_key("")
    tags = {}
    for name, shape, at, description in table.rows():
        if shape.canonical is None:
            shape.canonical = _text_keys(to_python(shape.node))
        tag = tags[prefix + name] = shape.canonical.copy()
        if at is not None:
            tag[at_key] = at if type(at) is str else _text_keys(at)
        if description is not None:
            tag[description_key] = description if type(description) is str else _text_keys(description)
    return tags


def _canonical(value: Any) -> bytes:
    return _encode(_text_keys(value))


def _encode(value: Any) -> bytes:
    return msgspec.json.encode(value, order="sorted") + b"\n"


def _text_key(key: Key) -> str:
    return f"{type(key).__name__}:{key}"


def _text_keys(value: Any) -> Any:
    if isinstance(value, dict):
        return {_text_key(key): _text_keys(child) for key, child in value.items()}
    if isinstance(value, list):
        return [_text_keys(child) for child in value]
    if isinstance(value, int | float) and not isinstance(value, bool):
        return {"number": repr(value)}  # JSON cannot represent infinity or arbitrarily large integers
    return value
