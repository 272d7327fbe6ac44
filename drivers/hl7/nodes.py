"""Selects parts of a message for map bodies: `OBX[*]`, `PID-3[*]`, `CX.4.1`. See `NodeKind`."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import cache
from itertools import compress
from typing import Final, TypeAlias

from drivers.hl7.groups import SegmentGroups
from drivers.hl7.wire.blocks import BLOCK_BYTES
from drivers.hl7.wire.definitions import SEGMENTS
from drivers.hl7.wire.message import DELIMITER_FIELDS, NULL, Message, unescape
from gateway.core.documents.document import ABSENT, ANY_NULL, Absent, Leaf, own_node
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
# Later fields and components, and custom segments, have no input. This bounds the inputs of a message.
_INPUT_FIELDS: Final = 64
_INPUT_COMPONENTS: Final = tuple(f".{number}" for number in range(2, 25))


class _Source:
    """What the nodes of one message share."""

    __slots__ = ("delimiters", "dividers", "groups", "message", "populated", "segments")

    def __init__(self, message: Message) -> None:
        self.message: Final = message
        self.segments: Final = message.segments
        self.groups: Final = SegmentGroups(message)
        delimiters = self.delimiters = message.delimiters
        self.dividers: Final = "", delimiters.component, delimiters.subcomponent, ""  # by depth
        self.populated: Final = {0: _populated_fields(message)}  # by the number of dividers in a node


Node: TypeAlias = tuple[_Source, int, int, str]
"""A part of a message: the message itself, a segment, a repetition, a component or a subcomponent.

After its source come the position of its segment (-1 for the whole message), its depth, and its raw text
(empty for a segment). A plain tuple is several times faster than a named one.
"""


def root_node(message: Message) -> Node:
    """Return the node of a whole message."""
    return _Source(message), -1, _SEGMENT, ""


def compile_nodes(path: str) -> Callable[[Node], Sequence[Node]]:
    """Compile a node path (see `NodeKind.nodes`). Raises ValueError with a message for the user."""
    if relative := _RELATIVE_PATH.fullmatch(path):
        relative_numbers = _numbers(relative[1])
        return _descent(relative_numbers) if relative_numbers else own_node
    match = _PATH.fullmatch(path)
    if match is None:
        raise FoundExpectedError(repr(path), "a field path such as PID-5.1, PID-3[*], OBX[*] or CX.4.1")
    name, occurrence, repetition = match["segment"], match["occurrence"], match["repetition"] or "1"
    field = int(match["field"] or 0)
    numbers = _numbers(match["component"])
    descend = _descent(numbers)
    start = 0 if repetition == _EACH else int(repetition.rstrip(".")) - 1
    selection = slice(start, start + 1 if repetition.isdecimal() else None)
    is_delimiter_field = name == "MSH" and field in DELIMITER_FIELDS

    def find_first(node: Node) -> Sequence[Node]:
        source, at, _, _ = node
        position = at if at >= 0 and source.segments[at][0] == name else source.groups.first(name, at)
        if position is None:
            return ()
        if not field:
            return ((source, position, _SEGMENT, ""),)
        segment = source.segments[position]
        if field >= len(segment) or not (text := segment[field]):
            return ()
        divider = source.delimiters.repetition
        if divider in text and not is_delimiter_field:
            repetitions = filter(None, text.split(divider)[selection])
            return [node for text in repetitions for node in descend((source, position, _REPETITION, text))]
        if start:
            return ()
        node = source, position, _REPETITION, text
        return descend(node) if numbers else (node,)

    def find_several(node: Node) -> Sequence[Node]:
        source, at, _, _ = node
        if occurrence == _EACH:
            positions = source.groups.all(name, at)
        else:
            positions = source.groups.all(name, -1)[int(occurrence) - 1 : int(occurrence)]
        return [child for position in positions for child in find_first((source, position, _SEGMENT, ""))]

    return find_first if occurrence is None else find_several


def _numbers(text: str | None) -> Sequence[int]:
    """Parse component and subcomponent numbers. `*` becomes 0, which selects all of them as one string."""
    return [0 if part == _EACH else int(part) for part in text.split(".")] if text else ()


def _descent(numbers: Sequence[int]) -> Callable[[Node], Sequence[Node]]:
    """Return a function that finds the component or subcomponent with these numbers, unless it is empty."""

    def descend(node: Node) -> Sequence[Node]:
        source, at, depth, text = node
        for number in numbers:
            divider = source.dividers[depth]
            if not number:  # trailing separators of a component are padding
                return ((source, at, _SUBCOMPONENT, text.rstrip(divider) if depth == _COMPONENT else text),)
            if divider and divider in text:
                parts = text.split(divider, number)
                text = parts[number - 1] if number <= len(parts) else ""
            elif number > 1:
                return ()
            if not text:
                return ()
            if divider:
                depth += 1
        return ((source, at, depth, text),)

    return descend


def input_of(path: str) -> str | None:
    """Return the segment, field or component that a path needs, such as `SPM`, `OBX-17` or `.4`.

    See `SparseKind.input_of`.
    """
    if relative := _RELATIVE_PATH.fullmatch(path):
        component = f".{(relative[1] or '').partition('.')[0]}"
        return component if component in _INPUT_COMPONENTS else None
    match = _PATH.fullmatch(path)
    if match is None or match["segment"] not in SEGMENTS:
        return None
    field = int(match["field"] or 0)
    return _field_inputs(match["segment"])[field] if field < _INPUT_FIELDS else None


def populated_inputs(node: Node) -> frozenset[str]:
    """Return the segments and fields that occur anywhere in the message, and the components of the node.

    See `SparseKind.populated`.
    """
    source, _, depth, text = node
    divider = source.dividers[depth]
    if not divider:
        return source.populated[0]
    count = len(_INPUT_COMPONENTS)
    if len(text) <= BLOCK_BYTES:  # counting in an attachment would block the event loop
        count = min(count, text.count(divider))
    if count not in source.populated:
        source.populated[count] = source.populated[0].union(_INPUT_COMPONENTS[:count])
    return source.populated[count]


def _populated_fields(message: Message) -> frozenset[str]:
    inputs = {ANY_NULL} if message.contains(NULL[0]) else set()  # one character is found much faster
    for segment in message.segments:
        if segment[0] in SEGMENTS:
            inputs.update(compress(_field_inputs(segment[0]), segment))
    return frozenset(inputs)


@cache
def _field_inputs(name: str) -> Sequence[str]:
    """Return the inputs of a segment in the order of its fields, the first of which is its name."""
    return name, *(f"{name}-{field}" for field in range(1, _INPUT_FIELDS))


def value_of(node: Node) -> Leaf | Absent:
    """Return a node's first subcomponent as text, or None if it is deleted (two quotation marks).

    For a segment, return its name and number, such as `OBX[2]`.
    """
    source, at, depth, text = node
    if len(text) <= BLOCK_BYTES and text.isalnum():  # most values; no delimiter is a letter or digit
        return text
    if depth == _SEGMENT:
        return ABSENT if at < 0 else f"{source.segments[at][0]}[{source.groups.number(at)}]"
    message = source.message
    for divider in source.dividers[depth:_SUBCOMPONENT]:
        text = text.partition(divider)[0]
    if text == NULL:
        return None
    if len(text) > BLOCK_BYTES:  # an attachment: processing it in one call would block the event loop
        text = unescape(text.rstrip(" "), message.delimiters, message.codec)
        starts = range(0, len(text), BLOCK_BYTES)
        if any(_CONTROL.search(text, start, start + BLOCK_BYTES) for start in starts):
            text = "".join([_CONTROL.sub("", text[start : start + BLOCK_BYTES]) for start in starts])
    elif text.isprintable() and message.delimiters.escape not in text:
        text = text.rstrip(" ")
    else:
        text = _CONTROL.sub("", unescape(text.rstrip(" "), message.delimiters, message.codec))
    return ABSENT if not text or text.isspace() else text
