"""The context in which a part of a document body is rendered, and the values that depend on it.

See `body.py`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.documents.document import Absent, Leaf
from gateway.pipeline.translate.steps import to_text

# RFC 4122, appendix C: object identifiers
_NAMESPACE: Final = bytes.fromhex("6ba7b8129dad11d180b400c04fd430c8")
_VARIANT_DIGITS: Final = dict(zip("0123456789abcdef", "89ab" * 4, strict=True))  # RFC 4122, 4.1.1

_NodeKey: TypeAlias = tuple[str | int, ...]


class Scope(msgspec.Struct):
    """A node of a document, with the available fields and with what is already known about the node."""

    node: Any
    populated: frozenset[str]  # see `SparseKind.populated`
    number: int  # 1-based index of the node in its list
    fields: Mapping[str, Leaf | Absent]
    digest: str  # hash of the document
    numbered: dict[str, dict[_NodeKey, int]] = {}  # `$identity` text → the document's nodes that have it
    # The cached texts of shapes in this document. Each node is kept, so that the ids in its key stay valid.
    texts_by_node: dict[_NodeKey, tuple[dict[Any, str | Absent], Any]] = {}
    texts: dict[Any, str | Absent] | None = None  # those of this node, once they have been looked up
    values: dict[Any, Leaf | Absent] = {}  # the field paths that have been read from this node
    children: dict[str, Scope] = {}  # the field paths that have led from this node to one other

    def at(self, node: Any, populated: frozenset[str], number: int) -> Scope:
        """Return the scope of another node of the document."""
        return Scope(node, populated, number, self.fields, self.digest, self.numbered, self.texts_by_node)

    def find_texts(self) -> dict[Any, str | Absent]:
        """Return the cached texts of this node, which its other scopes share."""
        self.texts = self.texts_by_node.setdefault(_key_of(self.node), ({}, self.node))[0]
        return self.texts

    def with_variables(self, variables: Mapping[str, Leaf | Absent]) -> Scope:
        """Return this scope with more fields, and without the cached texts, which can depend on them."""
        fields = {**self.fields, **variables}
        return msgspec.structs.replace(self, fields=fields, texts_by_node={}, texts=None, children={})


Render: TypeAlias = Callable[[Scope], Any]
"""A function that renders a body part, returning `ABSENT` to omit it."""


def _key_of(node: Any) -> _NodeKey:
    return tuple([item if type(item) is str or type(item) is int else id(item) for item in node])


def _uuid(text: Any, _scope: Scope) -> str:
    """Return a UUID derived from the text alone, which is the same on every gateway."""
    return _urn(to_text(text))


def _identity(text: Any, scope: Scope) -> str:
    """Like `_uuid`, but a second node with the same text in a document gets a different UUID."""
    text = to_text(text)
    nodes = scope.numbered.setdefault(text, {})
    index = nodes.setdefault(_key_of(scope.node), len(nodes))
    return _urn(f"{text} {index + 1}" if index else text)


def _link(text: Any, scope: Scope) -> str:
    """Return a UUID derived from the text and the document's digest, so unique to this document."""
    return _urn(f"{scope.digest} {text}")


UUID_DIRECTIVES: Final = {"$uuid": _uuid, "$identity": _identity, "$link": _link}
"""The UUID directives. Each maps (text, scope) to a UUID URN."""


def _urn(text: str) -> str:
    """Return the URN of the version 5 UUID (RFC 4122) for a text."""
    digits = hashlib.sha1(_NAMESPACE + text.encode(), usedforsecurity=False).hexdigest()
    variant = _VARIANT_DIGITS[digits[16]]
    return f"urn:uuid:{digits[:8]}-{digits[8:12]}-5{digits[13:16]}-{variant}{digits[17:20]}-{digits[20:32]}"
