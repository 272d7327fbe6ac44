"""Lists the elements of an XML document as a tree. See `core/documents/document_outline.py`."""

from __future__ import annotations

import codecs
from collections import Counter
from itertools import count
from xml.parsers import expat

import msgspec

from gateway.core.documents.document_outline import OutlineNode, check_outline_size


def is_xml(data: bytes) -> bool:
    """Return whether a document starts like XML."""
    return data[:1024].removeprefix(codecs.BOM_UTF8).lstrip().startswith(b"<")


def outline_xml(data: bytes) -> tuple[OutlineNode, ...]:
    """Return the content of the root element. Raises `ValueError`.

    An element's text and its attribute `value` have the path of the element itself.
    """
    open_nodes: list[list[OutlineNode]] = [[]]
    open_texts: list[list[str]] = [[]]
    numbers = count(1)

    def start(_name: str, attributes: dict[str, str]) -> None:
        check_outline_size(fields=next(numbers))
        open_texts.append([])
        open_nodes.append(
            [
                OutlineNode(f"@{name}", "" if name == "value" else f".{name}", text)
                for name, text in attributes.items()
            ]
        )

    def end(name: str) -> None:
        children, text = _indexed(open_nodes.pop()), "".join(open_texts.pop())
        if text.strip():
            children.append(OutlineNode("#text", "", text))
        name = name.rpartition(":")[2]
        open_nodes[-1].append(OutlineNode(name, f".{name}", children=tuple(children)))

    def add_text(text: str) -> None:
        open_texts[-1].append(text)

    def reject_doctype(*_arguments: object) -> None:
        raise ValueError("found a DOCTYPE, expected XML without one")

    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.StartElementHandler, parser.EndElementHandler = start, end
    parser.CharacterDataHandler = add_text
    parser.StartDoctypeDeclHandler = reject_doctype
    try:
        parser.Parse(data, True)
    except expat.ExpatError as error:
        raise ValueError(f"found {error}, expected well-formed XML") from None
    root = open_nodes[0][0]
    return tuple(msgspec.structs.replace(node, step=node.step.removeprefix(".")) for node in root.children)


def _indexed(nodes: list[OutlineNode]) -> list[OutlineNode]:
    """Add an index, from 0, to the step of each element that repeats."""
    totals, seen = Counter(node.key for node in nodes), Counter[str]()
    for position, node in enumerate(nodes):
        if totals[node.key] > 1:
            nodes[position] = msgspec.structs.replace(node, step=f"{node.step}[{seen[node.key]}]")
            seen[node.key] += 1
    return nodes
