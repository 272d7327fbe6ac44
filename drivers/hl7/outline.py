"""The fields of a message as a tree, for the preview of edits. See `core/documents/document_outline.py`."""

from __future__ import annotations

from collections import Counter

from drivers.hl7.wire.field_names import FIELDS, SEGMENTS
from drivers.hl7.wire.message import parse
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_outline import OutlineNode, check_outline_size


def outline_message(content: Content) -> tuple[OutlineNode, ...]:
    """Return each segment with its non-empty fields, as they are written: with delimiters and escapes."""
    check_outline_size(size_bytes=content.size_bytes)
    segments = parse(b"".join(content.chunks()), is_lenient=True).segments
    check_outline_size(fields=sum(len(segment) - segment.count("") for segment in segments))
    totals, seen = Counter(segment[0] for segment in segments), Counter[str]()
    nodes = []
    for title, *texts in segments:
        seen[title] += 1
        names = FIELDS.get(title, [])
        fields = tuple(
            OutlineNode(str(number), f"-{number}", text, names[number - 1] if number <= len(names) else "")
            for number, text in enumerate(texts, 1)
            if text
        )
        step = f"{title}[{seen[title]}]" if totals[title] > 1 else title
        nodes.append(OutlineNode(title, step, name=SEGMENTS.get(title, ""), children=fields))
    return tuple(nodes)
