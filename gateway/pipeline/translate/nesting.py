"""Nests payloads by tag name: `motor.speed` and `motor.temp` become members of the object `motor`."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Final

from gateway.core.errors import Problem
from gateway.pipeline.translate.encoding import Encoding
from gateway.pipeline.translate.fields import escape_percent

SEPARATOR: Final = "."  # separates the levels in a tag name
DEPTH_MAX: Final = 16


def nest_values(by_tag: Mapping[str, object]) -> dict[str, Any]:
    """Return the values as nested dicts. The tags must have passed `check_paths`."""
    tree: dict[str, Any] = {}
    for tag, value in by_tag.items():
        *path, last = tag.split(SEPARATOR)
        parent = tree
        for part in path:
            parent = parent.setdefault(part, {})
        parent[last] = value
    return tree


def nested_text(tags: Collection[str], encoding: Encoding) -> bytes:
    """Return the encoded nested object with a `%b` placeholder for each tag's value, in tag order.

    Return empty bytes if nesting would change the order, because the tags of a branch are not adjacent.
    """
    slots = nest_values({tag: number for number, tag in enumerate(tags)})
    order: list[int] = []
    text = _text(slots, encoding, order)
    return text if order == list(range(len(order))) else b""


def check_paths(tags: Collection[str]) -> list[Problem]:
    """Return a problem for each tag that is nested below another tag, has an empty part or has too many
    parts.
    """
    problems: list[Problem] = []
    all_tags = set(tags)
    for tag in tags:
        parts = tag.split(SEPARATOR)
        branches = {SEPARATOR.join(parts[:count]) for count in range(1, len(parts))} & all_tags
        if branches:
            conflict = (
                f"the tags {min(branches)!r} and {tag!r}, where the second would be nested inside the first"
            )
            problems.append(Problem(("nest",), conflict, "different tag names, or no nest"))
        elif "" in parts or len(parts) > DEPTH_MAX:
            expected = f"1 to {DEPTH_MAX} parts separated by {SEPARATOR!r}, or no nest"
            problems.append(Problem(("nest",), f"the tag {tag!r}", expected))
    return problems


def _text(tree: Mapping[str, Any], encoding: Encoding, order: list[int]) -> bytes:
    pairs: list[bytes] = []
    for name, inner in tree.items():
        if isinstance(inner, dict):
            text = _text(inner, encoding, order)
        else:
            order.append(inner)
            text = b"%b"
        pairs.append(escape_percent(encoding.encode(name)) + encoding.colon + text)
    return escape_percent(encoding.open(len(tree))) + encoding.between.join(pairs) + encoding.close
