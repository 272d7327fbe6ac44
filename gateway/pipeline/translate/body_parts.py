"""What bodies of documents are compiled to, and the texts and numbers that they make. See `body.py`."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from gateway.core.document import ABSENT, Absent, Leaf
from gateway.pipeline.translate.steps import Step, plain_text
from gateway.pipeline.translate.time_order import is_later

# RFC 4122, appendix C: object identifiers
_NAMESPACE: Final = bytes.fromhex("6ba7b8129dad11d180b400c04fd430c8")
SAME, POINTER, FOUND = range(3)
"""What a piece of a body tells of a document: nothing, as it is always the same; which piece of it another
one belongs to; what stands in it.

An object or list is written where a piece of it is there that tells as much as any piece of it can.
"""


class Scope(NamedTuple):
    """Where a body is made: the piece of the document, and what is known besides it."""

    node: Any
    fields: Mapping[str, Leaf | Absent]
    digest: str  # of the document
    numbered: dict[str, dict[Any, int]]  # text of an `$identity` → the pieces that have it, in this document
    number: int = 1  # of the piece among those of its list
    texts: dict[tuple[Any, ...], tuple[Any, Any]] | None = None  # cache of `cached_text`, for this document


Make: TypeAlias = Callable[[Scope], Any]
"""What is written; `ABSENT` where it is left out."""


class CompiledPart(NamedTuple):
    """One piece of a body, compiled."""

    make: Make
    weight: int  # how much it tells of the document: SAME, POINTER or FOUND
    is_many: bool = False  # what it makes is a list whose items belong to the list around it


def stepped(value: Leaf | Absent, steps: Sequence[Step], place: str) -> Any:
    """What the steps make of it. Raises ValueError, which names the place."""
    found: Any = ABSENT if value is None or value == "" else value
    for step in steps:
        if found is ABSENT:
            return ABSENT
        try:
            found = step(found)
        except ValueError as error:
            raise ValueError(f"{place}: {error}") from None
    return found


def _uuid(text: Any, _scope: Scope) -> Any:
    """The same text has the same number, in every gateway."""
    return ABSENT if text is ABSENT else _urn(plain_text(text))


def _identity(text: Any, scope: Scope) -> Any:
    """The same for a piece of a document: a second piece with the same text gets another number."""
    if text is ABSENT:
        return ABSENT
    text = plain_text(text)
    pieces = scope.numbered.setdefault(text, {})
    place = pieces.setdefault(_key_of(scope.node), len(pieces))
    return _urn(f"{text} {place + 1}" if place else text)


def _key_of(node: Any) -> tuple[Any, ...]:
    return tuple([one if type(one) is str or type(one) is int else id(one) for one in node])


def cached_text(make: Make) -> Make:
    """Compute a shape's text once for each piece of a document. Identifiers use the same texts many times."""

    def cached(scope: Scope) -> Any:
        if scope.texts is None:
            return make(scope)
        key = make, scope.number, _key_of(scope.node)
        if (known := scope.texts.get(key)) is not None:
            return known[0]
        value = make(scope)
        if value is ABSENT or isinstance(value, str):  # objects and lists may be modified by their users
            scope.texts[key] = value, scope.node  # the node keeps the ids in the key valid
        return value

    return cached


def _link(text: Any, scope: Scope) -> Any:
    """A number that only this document has."""
    return ABSENT if text is ABSENT else _urn(f"{scope.digest} {text}")


NUMBERS: Final = {"$uuid": _uuid, "$identity": _identity, "$link": _link}
"""(text, scope) → a UUID as an address."""


def _urn(text: str) -> str:
    """RFC 4122, version 5."""
    digest = bytearray(hashlib.sha1(_NAMESPACE + text.encode(), usedforsecurity=False).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x50
    digest[8] = digest[8] & 0x3F | 0x80
    digits = digest.hex()
    return f"urn:uuid:{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def weight_of(parts: Sequence[CompiledPart]) -> int:
    """Of what consists of them."""
    return max((part.weight for part in parts), default=SAME)


def if_null(
    part: CompiledPart, finds: Sequence[Callable[[Any], Sequence[Any]]], value: Callable[[Any], Any]
) -> CompiledPart:
    """Return a part that is written only if one of the places has an explicit null."""

    def make(scope: Scope) -> Any:
        for find in finds:
            for node in find(scope.node):
                if value(node) is None:
                    return part.make(scope)
        return ABSENT

    return part._replace(make=make)


def if_later(part: CompiledPart, first: Make, second: Make) -> CompiledPart:
    """Return a part that is written only if the first time is later than the second."""

    def make(scope: Scope) -> Any:
        return part.make(scope) if is_later(plain_text(first(scope)), plain_text(second(scope))) else ABSENT

    return part._replace(make=make)


def with_variables(part: CompiledPart, variables: Mapping[str, Make]) -> CompiledPart:
    """Return a part in which the variables are set, also for the shapes that it uses."""

    def make(scope: Scope) -> Any:
        fields = {**scope.fields, **{name: value(scope) for name, value in variables.items()}}
        texts: Any = None if scope.texts is None else {}  # cached texts can depend on the variables
        return part.make(scope._replace(fields=fields, texts=texts))

    return part._replace(make=make)


def joined(parts: Sequence[CompiledPart], scope: Scope, between: str) -> Any:
    """One text of several."""
    found: list[str] = []
    for part in parts:
        value = part.make(scope)
        if value is not ABSENT:
            found += map(plain_text, value if part.is_many else [value])
    return between.join(found) if found else ABSENT
