"""Selects parts of a message for map bodies: `OBX[*]`, `PID-3[*]`, `CX.4.1`. See `NodeKind`."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from drivers.hl7.groups import SegmentGroups
from drivers.hl7.wire.blocks import BLOCK_BYTES
from drivers.hl7.wire.message import DELIMITER_FIELDS, NULL, unescape
from gateway.core.documents.document import ABSENT, Absent, Leaf, own_node
from gateway.core.errors import FoundExpectedError

_EACH: Final = "*"
_PATH: Final = re.compile(
    r"(?P<segment>[A-Z][A-Z0-9]{2})(?:\[(?P<occurrence>[1-9]\d{0,4}|\*)\])?"
    r"(?:-(?P<field>[1-9]\d{0,2})(?:\[(?P<repetition>[1-9]\d{0,3}(?:\.\.)?|\*)\])?"
    r"(?:\.(?P<component>\*|[1-9]\d{0,2}(?:\.(?:[1-9]\d{0,2}|\*))?))?)?",
    re.ASCII,
)
# control characters, which do not occur in ordinary text
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")
_RELATIVE_PATH: Final = re.compile(
    r"(?:[A-Z][A-Z0-9]{1,2})?\.(\*|[1-9]\d{0,2}(?:\.(?:[1-9]\d{0,2}|\*))?)?", re.ASCII
)
_SEGMENT, _REPETITION, _COMPONENT, _SUBCOMPONENT = range(4)  # the possible depths of a node


class Node(NamedTuple):
    """A part of a message: the message itself, a segment, a repetition, a component or a subcomponent."""

    groups: SegmentGroups
    at: int = -1  # position of the segment; -1 for the whole message
    depth: int = _SEGMENT
    text: str = ""  # the raw text; empty for a segment


_new_node: Final = partial(tuple.__new__, Node)  # faster than the constructor


def compile_nodes(path: str) -> Callable[[Node], Sequence[Node]]:
    """Compile a node path (see `NodeKind.nodes`). Raises ValueError with a message for the user."""
    if relative := _RELATIVE_PATH.fullmatch(path):
        relative_numbers = _numbers(relative[1])
        return (lambda node: _inner((node,), relative_numbers)) if relative_numbers else own_node
    match = _PATH.fullmatch(path)
    if match is None:
        raise FoundExpectedError(repr(path), "a field path such as PID-5.1, PID-3[*], OBX[*] or CX.4.1")
    name, occurrence, repetition = match["segment"], match["occurrence"], match["repetition"] or "1"
    field = int(match["field"] or 0)
    numbers = _numbers(match["component"])
    start = 0 if repetition == _EACH else int(repetition.rstrip(".")) - 1
    selection = slice(start, start + 1 if repetition.isdecimal() else None)

    def find_first(node: Node) -> Sequence[Node]:
        groups, at, _, _ = node
        segments = groups.message.segments
        position = at if at >= 0 and segments[at][0] == name else groups.first(name, at)
        if position is None:
            return ()
        if not field:
            return (_new_node((groups, position, _SEGMENT, "")),)
        segment = segments[position]
        if field >= len(segment) or not segment[field]:  # most fields are empty
            return ()
        nodes = _repetitions(groups, position, field, selection)
        return _inner(nodes, numbers) if numbers else nodes

    def find_several(node: Node) -> Sequence[Node]:
        groups = node.groups
        if occurrence == _EACH:
            positions = groups.all(name, node.at)
        else:
            positions = groups.all(name, -1)[int(occurrence) - 1 : int(occurrence)]
        if not field:
            return [Node(groups, position) for position in positions]
        nodes = [
            child for position in positions for child in _repetitions(groups, position, field, selection)
        ]
        return _inner(nodes, numbers)

    return find_first if occurrence is None else find_several


def _repetitions(groups: SegmentGroups, position: int, field: int, selection: slice) -> Sequence[Node]:
    """Return the selected repetitions of a field, without the empty ones."""
    segment = groups.message.segments[position]
    text = segment[field] if field < len(segment) else ""
    divider = groups.message.delimiters.repetition
    if divider not in text or (segment[0] == "MSH" and field in DELIMITER_FIELDS):
        return (_new_node((groups, position, _REPETITION, text)),) if text and not selection.start else ()
    return [
        Node(groups, position, _REPETITION, repetition)
        for repetition in text.split(divider)[selection]
        if repetition
    ]


def _numbers(text: str | None) -> Sequence[int]:
    """Parse component and subcomponent numbers. `*` becomes 0, which selects all of them as one string."""
    return [0 if part == _EACH else int(part) for part in text.split(".")] if text else ()


def _inner(nodes: Sequence[Node], numbers: Sequence[int]) -> Sequence[Node]:
    """Descend to the components and subcomponents with these numbers."""
    for number in numbers:
        children = []
        for groups, at, depth, text in nodes:
            delimiters = groups.message.delimiters
            if not number:  # trailing separators of a component are padding
                joined = text.rstrip(delimiters.subcomponent) if depth == _COMPONENT else text
                children.append(_new_node((groups, at, _SUBCOMPONENT, joined)))
                continue
            divider = delimiters.component if depth == _REPETITION else delimiters.subcomponent
            if depth == _SUBCOMPONENT or divider not in text:
                part = text if number == 1 else ""
            else:
                parts = text.split(divider, number)
                part = parts[number - 1] if number <= len(parts) else ""
            if part:
                children.append(_new_node((groups, at, depth + (depth < _SUBCOMPONENT), part)))
        nodes = children
    return nodes


def value_of(node: Node) -> Leaf | Absent:
    """Return a node's first subcomponent as text, or None if it is deleted (two quotation marks).

    For a segment, return its name and number, such as `OBX[2]`.
    """
    if (
        len(node.text) <= BLOCK_BYTES and node.text.isalnum() and node.groups.has_plain_delimiters
    ):  # most values
        return node.text
    if node.depth == _SEGMENT:
        if node.at < 0:
            return ABSENT
        return f"{node.groups.message.segments[node.at][0]}[{node.groups.number(node.at)}]"
    message, text = node.groups.message, node.text
    if node.depth == _REPETITION:
        text = text.split(message.delimiters.component, 1)[0]
    if node.depth <= _COMPONENT:
        text = text.split(message.delimiters.subcomponent, 1)[0]
    if text == NULL:
        return None
    if len(text) > BLOCK_BYTES:  # an attachment: processing it in one call would block the event loop
        text = unescape(text.rstrip(" "), message.delimiters, message.codec)
        starts = range(0, len(text), BLOCK_BYTES)
        if any(_CONTROL.search(text, start, start + BLOCK_BYTES) for start in starts):
            text = "".join([_CONTROL.sub("", text[start : start + BLOCK_BYTES]) for start in starts])
    elif not text.isalnum():
        text = _CONTROL.sub("", unescape(text.rstrip(" "), message.delimiters, message.codec))
    return ABSENT if not text or text.isspace() else text
