"""Parses YAML into a tree whose scalars record their offsets in the text, so that they can be replaced in
place.

Unlike `reader`, it accepts anchors, tags, repeated keys and several documents, and it keeps everything before
a syntax error: a file that the gateway rejects can still contain secrets.
"""

from __future__ import annotations

import re
from typing import Any, Final

import msgspec
import yaml

from gateway.config.parsing.reader import DEPTH_MAX

_BREAK: Final = re.compile("\r\n|[\r\n\x85\u2028\u2029]")  # the line breaks that the parser recognises
_PROPERTIES: Final = re.compile(r"(?:[&!]\S*\s+)*")  # an anchor and a tag before a scalar


class Leaf(msgspec.Struct, frozen=True, gc=False):
    """A scalar. `start` and `end` include its quotes, or the header of a block scalar."""

    value: str
    start: int
    end: int
    is_plain: bool


class Branch(msgspec.Struct, frozen=True):
    """A list, or a mapping with alternating keys and values. An alias resolves to its anchor's node."""

    is_mapping: bool
    items: list[Leaf | Branch]


class Parsed(msgspec.Struct, frozen=True):
    """The result of `parse`."""

    documents: list[Leaf | Branch]
    leaves: list[Leaf]  # in the order of the text
    is_whole: bool  # False if the parser stopped at an error


def line_starts(text: str, first: int = 0) -> list[int]:
    """Return the offset of each line, starting with `first`, followed by the length of the text."""
    return [first, *(match.end() for match in _BREAK.finditer(text)), len(text)]


def parse(text: str) -> Parsed:
    """Parse as much of `text` as possible. Never raises for bad text."""
    skipped = int(text.startswith("\ufeff"))
    lines = line_starts(text, skipped)
    stack = [Branch(False, [])]
    leaves: list[Leaf] = []
    anchors: dict[str, Leaf | Branch] = {}

    def leaf(event: Any) -> Leaf:
        start = lines[event.start_mark.line] + event.start_mark.column
        end = lines[event.end_mark.line] + event.end_mark.column
        if (event.anchor or event.tag) and (match := _PROPERTIES.match(text, start, end)):
            start = match.end()
        if event.style in {"|", ">"}:
            end = start + len(text[start:end].rstrip())
        return Leaf(event.value, start, end, not event.style)

    try:
        next_event = getattr(yaml, "CBaseLoader", yaml.BaseLoader)(text[skipped:]).get_event
        while not isinstance(event := next_event(), yaml.StreamEndEvent):
            node: Leaf | Branch
            if isinstance(event, yaml.ScalarEvent):
                node = leaf(event)
                leaves.append(node)
            elif isinstance(event, yaml.CollectionStartEvent):
                node = Branch(isinstance(event, yaml.MappingStartEvent), [])
            else:
                if isinstance(event, yaml.AliasEvent):
                    stack[-1].items.append(anchors.get(event.anchor or "", Branch(False, [])))
                elif isinstance(event, yaml.CollectionEndEvent):
                    stack.pop()
                continue
            stack[-1].items.append(node)
            if event.anchor:
                anchors[event.anchor] = node
            if isinstance(node, Branch):
                if len(stack) > DEPTH_MAX:
                    return Parsed(stack[0].items, leaves, False)
                stack.append(node)
    except (yaml.YAMLError, UnicodeError):
        return Parsed(stack[0].items, leaves, False)
    return Parsed(stack[0].items, leaves, True)


def extract_comments(text: str, leaves: list[Leaf]) -> str:
    """Return `text` with only the text of its comments, at the same offsets. The rest is filler."""
    parts: list[str] = []
    position = 0
    for start, end in [*((leaf.start, leaf.end) for leaf in leaves), (len(text), len(text))]:
        gap = text[position:start]
        if "#" in gap:
            gap = re.sub(r"([^#\r\n]*#+)([^\r\n]*)|[^\r\n]+", _only_comment, gap)
            parts += gap, " " * (end - start)
        else:  # a filler line ends any nested block in the preceding comment
            parts.append(f"\n{'.' * (end - position - 2)}\n"[: end - position])
        position = end
    return "".join(parts)


def _only_comment(match: re.Match[str]) -> str:
    return " " * len(match[0]) if match[1] is None else " " * len(match[1]) + match[2]
