"""The location of an element in a resource: as a FHIRPath, and as a line of the file."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, TypeAlias

ElementPath: TypeAlias = "tuple[ElementPath | None, str | int]"
"""A linked path: an element's parent path and its name or index. The root step is the resource type."""

Steps: TypeAlias = tuple[str | int, ...]
_WHITESPACE: Final = re.compile(r"[ \t\r\n]*")
_skip_value: Final = json.JSONDecoder().raw_decode


def path_steps(path: ElementPath) -> Steps:
    """Return the steps of a path, starting at the root."""
    steps: list[str | int] = []
    current: ElementPath | None = path
    while current is not None:
        current, step = current
        steps.append(step)
    return tuple(reversed(steps))


def path_depth(path: ElementPath) -> int:
    """Return the number of steps in a path."""
    count = 0
    current: ElementPath | None = path
    while current is not None:
        current = current[0]
        count += 1
    return count


def format_path(steps: Steps) -> str:
    """Format steps as a path such as `Patient.name[1].given[0]`."""
    parts = [f"[{step}]" if isinstance(step, int) else f".{step}" for step in steps if step != ""]
    return "".join(parts).removeprefix(".")


def find_line_numbers(text: str, paths: Collection[Steps]) -> Mapping[Steps, int]:
    """Return the line, counted from 1, on which each element starts. `text` must be valid JSON.

    Values that contain no requested element are skipped, and scanning stops after the last requested one.
    """
    tree: dict[str | int, Any] = {}
    count = 0
    for steps in paths:
        current = tree
        for step in steps[1:]:
            count += step not in current
            current = current.setdefault(step, {})
    start = _skip_whitespace(text, 0)
    search = _Search(text, count)
    try:
        if tree:
            search.find(start, tree, ())
    except _AllFound:
        pass
    lines: dict[Steps, int] = {(): text.count("\n", 0, start) + 1}
    line, before = 1, 0
    for element_steps, position in sorted(search.positions.items(), key=lambda item: item[1]):
        line += text.count("\n", before, position)
        before = position
        lines[element_steps] = line
    return {steps: _nearest(lines, steps[1:]) for steps in paths}


def _nearest(lines: Mapping[Steps, int], steps: Steps) -> int:
    """Return the line of an element, or of its nearest ancestor if it is missing."""
    while steps not in lines:
        steps = steps[:-1]
    return lines[steps]


class _AllFound(Exception):
    """Raised to stop scanning once all requested elements have been found."""


class _Search:
    def __init__(self, text: str, count: int) -> None:
        self.positions: Final[dict[Steps, int]] = {}
        self._text: Final = text
        self._count: Final = count  # number of elements to find

    def find(self, start: int, tree: Mapping[str | int, Any], steps: Steps) -> int:
        """Record the start of each element of `tree` within the value at `start`, and return where that value
        ends.
        """
        text = self._text
        if not tree or text[start] not in "{[":
            return _skip_value(text, start)[1]
        is_object = text[start] == "{"
        at = _skip_whitespace(text, start + 1)
        index = 0
        while text[at] not in "}]":
            item_start, step = at, index
            if is_object:
                step, at = _skip_value(text, at)
                at = _skip_whitespace(text, _skip_whitespace(text, at) + 1)  # skip the colon
            if step in tree:
                self.positions[(*steps, step)] = item_start
                if len(self.positions) == self._count:
                    raise _AllFound
                at = self.find(at, tree[step], (*steps, step))
            else:
                at = _skip_value(text, at)[1]
            at = _skip_whitespace(text, at)
            if text[at] == ",":
                at = _skip_whitespace(text, at + 1)
            index += 1
        return at + 1


def _skip_whitespace(text: str, at: int) -> int:
    return _WHITESPACE.match(text, at).end()  # type: ignore[union-attr]  # it always matches


def value_at(root: Any, steps: Sequence[str | int]) -> Any:
    """Return the value at these steps, or None if there is none."""
    for step in steps:
        if isinstance(root, dict):
            root = root.get(step)
        elif isinstance(root, list) and isinstance(step, int) and step < len(root):
            root = root[step]
        else:
            return None
    return root
