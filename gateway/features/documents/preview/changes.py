"""Finds the fields in which an edited document differs from the original.

The comparison reads both documents, so it does not depend on what the edit was meant to do.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Sequence
from itertools import count
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.documents.document import DocumentKind
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_outline import OutlinedKind, OutlineNode, check_outline_size
from gateway.features.documents.api import FieldChange
from gateway.features.documents.preview.xml_outline import is_xml, outline_xml
from gateway.features.documents.readable import FIELD_CHARACTERS_MAX
from gateway.pipeline.translate.documents.json_document import KIND as JSON

Nodes: TypeAlias = Sequence[OutlineNode]
_Pair: TypeAlias = tuple[OutlineNode | None, OutlineNode | None]

_CANDIDATES_TOTAL: Final = 200_000  # bounds the work of aligning one long list
_CANDIDATES_MIN: Final = 8
_CONTEXT_CHARACTERS: Final = 40  # shown before the first difference in a long value


def outline(kind: DocumentKind, content: Content) -> Nodes:
    """Return the fields of a document as a tree. May block. Raises `ValueError`."""
    outlined: object = kind
    if isinstance(outlined, OutlinedKind):
        return outlined.outline(content)
    check_outline_size(size_bytes=content.size_bytes)
    data = b"".join(content.chunks())
    if is_xml(data):
        return outline_xml(data)
    root, numbers = JSON.look(data).root, count(1)
    return [_json_node(key, key, value, numbers) for key, value in root.items()]


def _json_node(key: str, step: str, value: Any, numbers: Iterator[int]) -> OutlineNode:
    """Return the node of a JSON value. Strings keep their quotes, so that "1" differs from 1."""
    check_outline_size(fields=next(numbers))
    if isinstance(value, dict) and value:
        children = [_json_node(name, f".{name}", child, numbers) for name, child in value.items()]
    elif isinstance(value, list) and value:
        children = [_json_node("", f"[{index}]", child, numbers) for index, child in enumerate(value)]
    elif isinstance(value, str | bool | dict | list | None):
        return OutlineNode(key, step, json.dumps(value, ensure_ascii=False))
    else:
        return OutlineNode(key, step, str(value))
    return OutlineNode(key, step, children=tuple(children))


def changed_fields(before: Nodes, after: Nodes, parent: str = "") -> Iterator[FieldChange]:
    """Yield the changed, removed and added values. Paths count repetitions as the original does."""
    for old, new in _pairs(before, after):
        node = old or new
        assert node is not None
        path = parent + node.step
        old_text, new_text = (None if side is None or side.children else side.text for side in (old, new))
        if old_text != new_text and not (old and new and not old_text and not new_text):
            yield FieldChange(path=path, name=node.name, before=old_text, after=new_text)
        yield from changed_fields(old.children if old else (), new.children if new else (), path)


def _pairs(before: Nodes, after: Nodes) -> Iterator[_Pair]:
    """Pair each node with its edited version, in the order of the original. Added nodes come last."""
    old_groups, new_groups = _by_key(before), _by_key(after)
    partners: dict[int, OutlineNode] = {}
    for key, old in old_groups.items():
        new = new_groups.get(key, [])
        if len(old) >= len(new):
            partners |= {id(old[index]): node for index, node in zip(_align(new, old), new, strict=True)}
        else:
            partners |= {id(node): new[index] for index, node in zip(_align(old, new), old, strict=True)}
    yield from ((node, partners.get(id(node))) for node in before)
    paired = set(map(id, partners.values()))
    yield from ((None, node) for node in after if id(node) not in paired)


def _by_key(nodes: Nodes) -> dict[str, list[OutlineNode]]:
    groups: dict[str, list[OutlineNode]] = {}
    for node in nodes:
        groups.setdefault(node.key, []).append(node)
    return groups


def _align(fewer: Nodes, more: Nodes) -> Sequence[int]:
    """Return, for each of `fewer`, the ascending index of the most similar node in `more`.

    Without this, removing the first of several segments would show all later ones as changed.
    """
    if len(fewer) in {0, len(more)}:
        return range(len(fewer))
    values = [frozenset(_values(node, "")) for node in more]
    width = max(_CANDIDATES_MIN, _CANDIDATES_TOTAL // len(fewer))
    indexes, start = [], 0
    for number, node in enumerate(fewer):
        own = frozenset(_values(node, ""))
        end = min(start + width, len(more) - len(fewer) + number + 1)
        distances = [len(own ^ other) for other in values[start:end]]
        start += distances.index(min(distances))
        indexes.append(start)
        start += 1
    return indexes


def _values(node: OutlineNode, parent: str) -> Iterator[tuple[str, str]]:
    if not node.children:
        yield parent, node.text
    for child in node.children:
        yield from _values(child, f"{parent}/{child.key}")


def shortened(change: FieldChange) -> FieldChange:
    """Return a change for display. Long values are cut to the part where they start to differ."""
    common = len(os.path.commonprefix([change.before or "", change.after or ""]))  # noqa: RUF071 - texts
    start = 0 if common < FIELD_CHARACTERS_MAX else common - _CONTEXT_CHARACTERS

    def cut(text: str | None) -> str | None:
        if text is None or (not start and len(text) <= FIELD_CHARACTERS_MAX):
            return text
        end = start + FIELD_CHARACTERS_MAX
        part = f"{'…' if start else ''}{text[start:end]}{'…' if end < len(text) else ''}"
        return f"{part} ({len(text)} characters)"

    return msgspec.structs.replace(change, before=cut(change.before), after=cut(change.after))
