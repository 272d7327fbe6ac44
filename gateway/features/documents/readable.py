"""The content of a document as people read it: named fields, or text."""

from __future__ import annotations

import codecs
from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.core.decoding import DECODE_ERRORS
from gateway.core.document import DocumentKind, ReadableKind, ShownField, ShownPart

# Limit (Console): Characters that are shown of one field of a document.
# Beyond: The text is cut, and its length is shown.
FIELD_CHARACTERS_MAX: Final = 2_000  # of one field: some have whole documents in them
TEXT_CHARACTERS_MAX: Final = 1_000_000
# Limit (Console): Fields that are shown of one document.
# Beyond: The view is cut and says so.
FIELDS_MAX: Final = 20_000


class Readable(msgspec.Struct, frozen=True, kw_only=True):
    """Either parts or text; neither where it is no text, such as a picture."""

    parts: tuple[ShownPart, ...] = ()
    text: str = ""
    is_cut: bool = False  # there is more than is shown
    trouble: str = ""  # why it is not shown as its type should be


def readable(kind: DocumentKind | None, data: bytes, *, is_whole: bool = True) -> Readable:
    """`kind`: who knows its type. `is_whole`: false where there is more of it. May block."""
    trouble = ""
    found: object = kind
    if isinstance(found, ReadableKind):
        try:
            return _parts(found.readable(data))
        except ValueError as error:
            trouble = str(error)
    text = _text(data, is_whole=is_whole)
    if kind is not None and not trouble and text[:1] in {"{", "["}:
        try:
            text = msgspec.json.format(text, indent=2)
        except DECODE_ERRORS as error:
            trouble = f"it is no JSON: {error}"
    is_cut = not is_whole or len(text) > TEXT_CHARACTERS_MAX
    return Readable(text=text[:TEXT_CHARACTERS_MAX], is_cut=is_cut, trouble=trouble)


def _parts(parts: Sequence[ShownPart]) -> Readable:
    shown, left, is_cut = [], FIELDS_MAX, False
    for part in parts:
        fields = part.fields[:left]
        left -= len(fields)
        is_cut = is_cut or len(fields) < len(part.fields)
        shown.append(msgspec.structs.replace(part, fields=tuple(map(_short, fields))))
    return Readable(parts=tuple(one for one in shown if one.fields or not is_cut), is_cut=is_cut)


def _short(field: ShownField) -> ShownField:
    if len(field.text) <= FIELD_CHARACTERS_MAX:
        return field
    text = f"{field.text[:FIELD_CHARACTERS_MAX]}… ({len(field.text)} characters)"
    return msgspec.structs.replace(field, text=text)


def _text(data: bytes, *, is_whole: bool) -> str:
    """As editors save texts; empty where it is none."""
    if data[:2] in {codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE}:
        return data.decode("utf-16", "replace")
    if b"\0" in data:
        return ""
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        is_cut_character = not is_whole and error.start >= len(data) - 3
        return data.decode("utf-8-sig" if is_cut_character else "cp1252", "replace")
