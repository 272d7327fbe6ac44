"""Where something stands in a resource: as FHIRPath, and the line of the file."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, TypeAlias

ElementPath: TypeAlias = "tuple[ElementPath | None, str | int]"
"""An element by its parent and its name or index. The first one is the type of the resource."""

Steps: TypeAlias = tuple[str | int, ...]
_BLANKS: Final = re.compile(r"[ \t\r\n]*")
_skip_value: Final = json.JSONDecoder().raw_decode


def steps_of(place: ElementPath) -> Steps:
    """From the root on."""
    found: list[str | int] = []
    here: ElementPath | None = place
    while here is not None:
        here, step = here
        found.append(step)
    return tuple(reversed(found))


def levels_of(place: ElementPath) -> int:
    """How deep it stands."""
    count = 0
    here: ElementPath | None = place
    while here is not None:
        here = here[0]
        count += 1
    return count


def path_of(steps: Steps) -> str:
    """`Patient.name[1].given[0]`."""
    parts = [f"[{step}]" if isinstance(step, int) else f".{step}" for step in steps if step != ""]
    return "".join(parts).removeprefix(".")


def lines_of(text: str, wanted: Collection[Steps]) -> Mapping[Steps, int]:
    """The line, counted from 1, on which each element begins. `text`: JSON that was read without an error.

    What is not on the way to a wanted element is skipped at once, and so is all behind the last one.
    """
    tree: dict[str | int, Any] = {}
    count = 0
    for steps in wanted:
        here = tree
        for step in steps[1:]:
            count += step not in here
            here = here.setdefault(step, {})
    start = _after_blanks(text, 0)
    search = _Search(text, count)
    try:
        if tree:
            search.find(start, tree, ())
    except _AllFound:
        pass
    lines: dict[Steps, int] = {(): text.count("\n", 0, start) + 1}
    line, before = 1, 0
    for found, position in sorted(search.positions.items(), key=lambda one: one[1]):
        line += text.count("\n", before, position)
        before = position
        lines[found] = line
    return {steps: _nearest(lines, steps[1:]) for steps in wanted}


def _nearest(lines: Mapping[Steps, int], steps: Steps) -> int:
    """An element that is missing has the line of its parent."""
    while steps not in lines:
        steps = steps[:-1]
    return lines[steps]


class _AllFound(Exception):
    """Nobody asks for what follows."""


class _Search:
    def __init__(self, text: str, count: int) -> None:
        self.positions: Final[dict[Steps, int]] = {}
        self._text: Final = text
        self._count: Final = count  # of the elements that are looked for

    def find(self, start: int, tree: Mapping[str | int, Any], steps: Steps) -> int:
        """Note where those of `tree` begin that are in the value at `start`. Returns where it ends."""
        text = self._text
        if not tree or text[start] not in "{[":
            return _skip_value(text, start)[1]
        is_object = text[start] == "{"
        at = _after_blanks(text, start + 1)
        index = 0
        while text[at] not in "}]":
            begin, step = at, index
            if is_object:
                step, at = _skip_value(text, at)
                at = _after_blanks(text, _after_blanks(text, at) + 1)  # behind the colon
            if step in tree:
                self.positions[(*steps, step)] = begin
                if len(self.positions) == self._count:
                    raise _AllFound
                at = self.find(at, tree[step], (*steps, step))
            else:
                at = _skip_value(text, at)[1]
            at = _after_blanks(text, at)
            if text[at] == ",":
                at = _after_blanks(text, at + 1)
            index += 1
        return at + 1


def _after_blanks(text: str, at: int) -> int:
    return _BLANKS.match(text, at).end()  # type: ignore[union-attr]  # it always matches


def value_at(root: Any, steps: Sequence[str | int]) -> Any:
    """None: there is none."""
    for step in steps:
        if isinstance(root, dict):
            root = root.get(step)
        elif isinstance(root, list) and isinstance(step, int) and step < len(root):
            root = root[step]
        else:
            return None
    return root
