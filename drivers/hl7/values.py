"""The populated values of a message, down to subcomponents. See `core/documents/document_values.py`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial

from drivers.hl7.wire.message import DELIMITER_FIELDS, END, NULL, Message, escape, parse, unescape
from gateway.core.documents.document_values import PopulatedValue, Step


def populated_values(data: bytes) -> Iterator[PopulatedValue]:
    """Yield the populated values (see `ListingKind.values`).

    Delimiters, blanks and deletions (two quotation marks) are not values.
    """
    message = parse(data)
    delimiters = message.delimiters
    lines = [_line(segment, message) for segment in message.segments]
    full_text = END.join(lines) + END
    seen: Counter[str] = Counter()
    line_start = 0
    for segment, line in zip(message.segments, lines, strict=True):
        name = segment[0]
        seen[name] += 1
        first = DELIMITER_FIELDS[-1] + 1 if name == "MSH" else 1
        start = line_start + len(_line(segment[:first], message)) + 1
        for field, field_text in enumerate(segment[first:], first):
            for repetition, component, subcomponent, suffix, raw in _subcomponents(field_text, message):
                text = unescape(raw.rstrip(" "), delimiters, message.codec)
                if text.strip() and raw != NULL:
                    path = f"{name}{_index(seen[name])}-{field}{_index(repetition)}{suffix}"
                    steps = (
                        Step(name, seen[name]),
                        Step(str(field), repetition),
                        Step(str(component)),
                        Step(str(subcomponent)),
                    )
                    replaced = partial(_replace_text, message, full_text, start, start + len(raw))
                    yield PopulatedValue(path, steps, text, replaced)
                start += len(raw) + 1
        line_start += len(line) + 1


def _line(segment: tuple[str, ...], message: Message) -> str:
    """Join the fields of a segment. MSH-1 is skipped, because it is the field separator itself."""
    return message.delimiters.field.join(segment[:1] + segment[2:] if segment[0] == "MSH" else segment)


def _subcomponents(field: str, message: Message) -> Iterator[tuple[int, int, int, str, str]]:
    """Yield the numbers of each subcomponent, its shortest name within the field, and its raw text."""
    delimiters = message.delimiters
    for repetition, repeated in enumerate(field.split(delimiters.repetition), 1):
        components = repeated.split(delimiters.component)
        for component, text in enumerate(components, 1):
            subcomponents = text.split(delimiters.subcomponent) if delimiters.subcomponent else [text]
            outer = f".{component}" if len(components) > 1 or len(subcomponents) > 1 else ""
            for number, subcomponent in enumerate(subcomponents, 1):
                yield (
                    repetition,
                    component,
                    number,
                    f"{outer}.{number}" if len(subcomponents) > 1 else outer,
                    subcomponent,
                )


def _index(number: int) -> str:
    return f"[{number}]" if number > 1 else ""


def _replace_text(message: Message, full_text: str, start: int, end: int, text: str) -> bytes:
    return (full_text[:start] + escape(text, message.delimiters) + full_text[end:]).encode(message.codec)
