"""Pieces of JSON documents for `translate/body.py`: `entry[*].resource`, `.code.coding[0].system`."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from gateway.core.document import ABSENT, Absent, Leaf

_STEP: Final = re.compile(r"([A-Za-z_$][\w$-]*)((?:\[(?:\d{1,3}|\*)\])*)", re.ASCII)
_INDEX: Final = re.compile(r"\[(\d+|\*)\]")
EACH: Final = "*"


class Node(NamedTuple):
    """A piece of a document."""

    root: Any
    item: Any


Find: TypeAlias = Callable[[Node], Sequence[Node]]


def compile_nodes(path: str) -> Find:
    """As `NodeKind.nodes`. A dot alone is the node itself. Raises ValueError, for people."""
    is_relative = path.startswith(".")
    text = path.removeprefix(".")
    steps: list[str | int] = []
    for piece in text.split(".") if text or not is_relative else ():
        found = _STEP.fullmatch(piece)
        if found is None:
            raise ValueError(f"found {path!r}, expected a place such as code.coding[0].system or name[*]")
        steps.append(found[1])
        steps += [one if one == EACH else int(one) for one in _INDEX.findall(found[2])]

    def find(node: Node) -> Sequence[Node]:
        items = [node.item if is_relative else node.root]
        for step in steps:
            items = _taken(items, step)
        return [Node(node.root, one) for one in items]

    return find


def _taken(items: list[Any], step: str | int) -> list[Any]:
    if step == EACH:
        return [one for item in items if isinstance(item, list) for one in item]
    if isinstance(step, int):
        return [item[step] for item in items if isinstance(item, list) and step < len(item)]
    return [item[step] for item in items if isinstance(item, dict) and step in item]


def value_of(node: Node) -> Leaf | Absent:
    """As `NodeKind.value`: nothing for null. Raises ValueError for an object or a list."""
    if isinstance(node.item, dict | list):
        raise ValueError("expected a value, not an object or a list")
    return ABSENT if node.item is None else node.item
