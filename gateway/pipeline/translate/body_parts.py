"""The compiled parts of document bodies, and helpers that generate their strings and UUIDs. See `body.py`."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple, TypeAlias

from gateway.core.documents.document import ABSENT, Absent, Leaf
from gateway.pipeline.translate.steps import Step, to_text

# RFC 4122, appendix C: object identifiers
_NAMESPACE: Final = bytes.fromhex("6ba7b8129dad11d180b400c04fd430c8")
WEIGHT_CONSTANT, WEIGHT_POINTER, WEIGHT_CONTENT = range(3)
"""Weights for how much a body part depends on the document.

SAME is constant, POINTER only refers to a node of the document, and FOUND carries its content. An object or
list is written only if one of its highest-weight parts is present.
"""

_TIME: Final = re.compile(
    r"(\d{4})(?:-?(\d\d)(?:-?(\d\d)(?:T?(\d\d)(?::?(\d\d)(?::?(\d\d)(?:\.\d+)?)?)?)?)?)?(Z|[+-]\d\d:?\d\d)?",
    re.ASCII,
)


class Scope(NamedTuple):
    """The context in which a body is rendered: the current document node and the available fields."""

    node: Any
    fields: Mapping[str, Leaf | Absent]
    digest: str  # hash of the document
    numbered: dict[str, dict[Any, int]]  # `$identity` text → the nodes in this document that have it
    number: int = 1  # 1-based index of the node in its list
    texts: dict[Any, Any] | None = None  # cache of `cached_text`, for this document


Render: TypeAlias = Callable[[Scope], Any]
"""A function that renders a body part, returning `ABSENT` to omit it."""


class CompiledPart(NamedTuple):
    """One compiled part of a body."""

    make: Render
    weight: int  # dependence on the document: SAME, POINTER or FOUND
    is_many: bool = False  # renders a list whose items are spliced into the enclosing list


def apply_steps(value: Leaf | Absent, steps: Sequence[Step], field_path: str) -> Any:
    """Apply conversion steps to a value. Raises ValueError prefixed with the field path."""
    result: Any = ABSENT if value is None or value == "" else value
    for step in steps:
        if result is ABSENT:
            return ABSENT
        try:
            result = step(result)
        except ValueError as error:
            raise ValueError(f"{field_path}: {error}") from None
    return result


def _uuid(text: Any, _scope: Scope) -> Any:
    """Return a UUID derived from the text alone, which is the same on every gateway."""
    return ABSENT if text is ABSENT else _urn(to_text(text))


def _identity(text: Any, scope: Scope) -> Any:
    """Like `_uuid`, but a second node with the same text in a document gets a different UUID."""
    if text is ABSENT:
        return ABSENT
    text = to_text(text)
    nodes = scope.numbered.setdefault(text, {})
    index = nodes.setdefault(_key_of(scope.node), len(nodes))
    return _urn(f"{text} {index + 1}" if index else text)


def _key_of(node: Any) -> tuple[Any, ...]:
    return tuple([item if type(item) is str or type(item) is int else id(item) for item in node])


def cached_text(make: Render) -> Render:
    """Cache a shape's string result per document node. Identifiers use the same strings many times."""

    def cached(scope: Scope) -> Any:
        node, _, _, _, number, texts = scope
        if texts is None:
            return make(scope)
        if (known := texts.get(id(node))) is None:  # most shapes are applied to the same node object
            known = texts[id(node)] = texts.setdefault(_key_of(node), {}), node  # this keeps its ids valid
        results, key = known[0], (make, number)
        if (result := results.get(key)) is not None:
            return result
        value = make(scope)
        # objects and lists are not cached, since callers may modify them
        if value is ABSENT or isinstance(value, str):
            results[key] = value
        return value

    return cached


def _link(text: Any, scope: Scope) -> Any:
    """Return a UUID derived from the text and the document's digest, so unique to this document."""
    return ABSENT if text is ABSENT else _urn(f"{scope.digest} {text}")


UUID_DIRECTIVES: Final = {"$uuid": _uuid, "$identity": _identity, "$link": _link}
"""The UUID directives. Each maps (text, scope) to a UUID URN."""


def _urn(text: str) -> str:
    """Return the URN of the version 5 UUID (RFC 4122) for a text."""
    digest = bytearray(hashlib.sha1(_NAMESPACE + text.encode(), usedforsecurity=False).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x50
    digest[8] = digest[8] & 0x3F | 0x80
    digits = digest.hex()
    return f"urn:uuid:{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def weight_of(parts: Sequence[CompiledPart]) -> int:
    """Return the weight of a composite part: the highest weight among `parts`."""
    return max((part.weight for part in parts), default=WEIGHT_CONSTANT)


def if_conditions(
    part: CompiledPart,
    conditions: Sequence[tuple[Render, frozenset[str], Sequence[Render]]],
    needed: Sequence[Render],
) -> CompiledPart:
    """Return a part that is written only if each condition holds, and all of `needed` are present.

    A condition has a field, the fixed texts that it may have, and further texts from the document.
    """
    render = part.make

    def make(scope: Scope) -> Any:
        for find, fixed, computed in conditions:
            actual = find(scope)
            if type(actual) is str:
                texts: Sequence[str] = (actual,)
            else:
                texts = list(map(to_text, actual)) if isinstance(actual, list) else (to_text(actual),)
            if fixed.isdisjoint(texts):
                for other in computed:
                    if to_text(other(scope)) in texts:
                        break
                else:
                    return ABSENT
        for find in needed:
            if find(scope) is ABSENT:
                return ABSENT
        return render(scope)

    return part._replace(make=make)


def if_null(
    part: CompiledPart, finds: Sequence[Callable[[Any], Sequence[Any]]], value: Callable[[Any], Any]
) -> CompiledPart:
    """Return a part that is written only if one of the field paths has an explicit null."""

    def make(scope: Scope) -> Any:
        for find in finds:
            for node in find(scope.node):
                if value(node) is None:
                    return part.make(scope)
        return ABSENT

    return part._replace(make=make)


def if_later(part: CompiledPart, first: Render, second: Render) -> CompiledPart:
    """Return a part that is written only if the first time is later than the second."""

    def make(scope: Scope) -> Any:
        return part.make(scope) if is_later(to_text(first(scope)), to_text(second(scope))) else ABSENT

    return part._replace(make=make)


def with_variables(part: CompiledPart, variables: Mapping[str, Render]) -> CompiledPart:
    """Return a part in which the variables are set, also for the shapes that it uses."""

    def make(scope: Scope) -> Any:
        fields = {**scope.fields, **{name: value(scope) for name, value in variables.items()}}
        texts: Any = None if scope.texts is None else {}  # cached texts can depend on the variables
        return part.make(scope._replace(fields=fields, texts=texts))

    return part._replace(make=make)


def render_joined(parts: Sequence[CompiledPart], scope: Scope, between: str) -> Any:
    """Render the parts and join their texts with `between`. Return `ABSENT` if all are absent."""
    texts: list[str] = []
    for part in parts:
        value = part.make(scope)
        if value is not ABSENT:
            texts += map(to_text, value if part.is_many else [value])
    return between.join(texts) if texts else ABSENT


def is_later(first: str, second: str) -> bool:
    """Return whether both are times, in ISO 8601 or as YYYYMMDDHHMMSS, and the first is later.

    Unless both have an hour and a zone, only the parts of the date that both have are compared.
    """
    match, other = _TIME.fullmatch(first), _TIME.fullmatch(second)
    if match is None or other is None:
        return False
    instant, other_instant = _instant(match), _instant(other)
    if instant and other_instant:
        return instant > other_instant
    common = [number for number in (1, 2, 3) if match[number] and other[number]]
    return [match[number] for number in common] > [other[number] for number in common]


def _instant(time: re.Match[str]) -> datetime | None:
    year, month, day, hour, minute, second, zone = time.groups()
    if not hour or not zone:
        return None
    try:
        return datetime.fromisoformat(f"{year}-{month}-{day}T{hour}:{minute or '00'}:{second or '00'}{zone}")
    except ValueError:  # a leap second, for example; the dates are compared instead
        return None
