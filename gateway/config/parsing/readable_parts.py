"""Parses the readable parts of a YAML file that has syntax errors."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from gateway.config.parsing.yaml_spans import Branch, Leaf, parse

_SECTION: Final = re.compile(r"""^(?=["']?\w)""", re.MULTILINE)
_REPAIR_LINES_MAX: Final = 300  # a repair parses the section once for each of its lines


def readable_parts(text: str) -> Iterator[str]:
    """Yield `text` if it parses, otherwise each top-level section.

    A section with an error is readable up to that error. It is followed by a copy with one line removed, if
    such a copy parses.
    """
    if parse(text).is_whole:
        yield text
        return
    for section in filter(None, _SECTION.split(text)):
        yield section
        lines = section.splitlines(keepends=True)
        if len(lines) <= _REPAIR_LINES_MAX and not parse(section).is_whole:
            copies = ("".join(lines[:index] + lines[index + 1 :]) for index in range(1, len(lines)))
            if repaired := next((copy for copy in copies if parse(copy).is_whole), ""):
                yield repaired


def readable_values(text: str) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield each scalar of the readable parts, with the keys that lead to it."""
    for part in readable_parts(text):
        stack: list[tuple[tuple[str, ...], Leaf | Branch]] = [((), node) for node in parse(part).documents]
        seen: set[int] = set()  # aliases can form loops
        while stack:
            path, node = stack.pop()
            if isinstance(node, Leaf):
                yield path, node.value
            elif id(node) not in seen:
                seen.add(id(node))
                if node.is_mapping:
                    pairs = zip(node.items[::2], node.items[1::2], strict=False)
                    stack += [((*path, key.value), item) for key, item in pairs if isinstance(key, Leaf)]
                else:
                    stack += [(path, item) for item in node.items]
