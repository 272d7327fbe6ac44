"""Formats the content of a document for display, as named fields or as text."""

from __future__ import annotations

import codecs
from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.core.documents.document import DocumentKind, ReadableKind, ShownField, ShownPart
from gateway.core.encoding.decoding import DECODE_ERRORS

# Limit (Console): Characters shown for one field of a document.
# Beyond: The text is truncated, and its length is shown.
FIELD_CHARACTERS_MAX: Final = 2_000  # per field; some fields contain whole documents
TEXT_CHARACTERS_MAX: Final = 1_000_000
# Limit (Console): Fields shown for one document.
# Beyond: The view is truncated and shows a notice.
FIELDS_MAX: Final = 20_000


class Readable(msgspec.Struct, frozen=True, kw_only=True):
    """A document's content as either parts or text. Both are empty for binary content, such as an image."""

    parts: tuple[ShownPart, ...] = ()
    text: str = ""
    is_cut: bool = False  # whether the content is truncated
    trouble: str = ""  # why the document cannot be formatted according to its type


def readable(kind: DocumentKind | None, data: bytes, *, is_whole: bool = True) -> Readable:
    """Format a document for display. May block.

    `kind` is the parser for its type, if any. `is_whole` is false if `data` is only the start of the
    document.
    """
    parse_error = ""
    parser: object = kind
    if isinstance(parser, ReadableKind):
        try:
            return _parts(parser.readable(data))
        except ValueError as error:
            parse_error = str(error)
    text = _text(data, is_whole=is_whole)
    if kind is not None and not parse_error and text[:1] in {"{", "["}:
        try:
            text = msgspec.json.format(text, indent=2)
        except DECODE_ERRORS as error:
            parse_error = f"invalid JSON: {error}"
    is_cut = not is_whole or len(text) > TEXT_CHARACTERS_MAX
    return Readable(text=text[:TEXT_CHARACTERS_MAX], is_cut=is_cut, trouble=parse_error)


def _parts(parts: Sequence[ShownPart]) -> Readable:
    formatted, left, is_cut = [], FIELDS_MAX, False
    for part in parts:
        fields = part.fields[:left]
        left -= len(fields)
        is_cut = is_cut or len(fields) < len(part.fields)
        formatted.append(msgspec.structs.replace(part, fields=tuple(map(_truncate_field, fields))))
    return Readable(parts=tuple(part for part in formatted if part.fields or not is_cut), is_cut=is_cut)


def _truncate_field(field: ShownField) -> ShownField:
    if len(field.text) <= FIELD_CHARACTERS_MAX:
        return field
    text = f"{field.text[:FIELD_CHARACTERS_MAX]}… ({len(field.text)} characters)"
    return msgspec.structs.replace(field, text=text)


def _text(data: bytes, *, is_whole: bool) -> str:
    """Decode text in the encodings that editors commonly use. Return an empty string for binary data."""
    if data[:2] in {codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE}:
        return data.decode("utf-16", "replace")
    if b"\0" in data:
        return ""
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        is_cut_character = not is_whole and error.start >= len(data) - 3
        return data.decode("utf-8-sig" if is_cut_character else "cp1252", "replace")
