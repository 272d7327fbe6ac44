"""The text types of STEP 7: Char, WChar, String and WString.

A string starts with its declared and its current length: one byte each in a String, two in a WString.
"""

from __future__ import annotations

from typing import Final

from gateway.core.encoding import text_codec

WIDE_ENCODING: Final = "utf-16-be"
UNIT_BYTES: Final = {"char": 1, "string": 1, "wchar": 2, "wstring": 2}  # of a character and of a length


def string_lengths(data: bytes, unit: int) -> tuple[int, int]:
    """Return the declared and the current length from the header of a string."""
    return int.from_bytes(data[:unit]), int.from_bytes(data[unit : 2 * unit])


def decode_text(data: bytes, *, unit: int, characters: int, encoding: str) -> str:
    """Decode a string, or text without a header if `characters` is 0. Raises `ValueError` if invalid."""
    if characters:
        declared, length = string_lengths(data, unit)
        if length > (limit := min(declared, characters)):
            raise ValueError(f"found a string of {length} characters, expected at most {limit}")
        data = data[2 * unit : (2 + length) * unit]
    elif not any(data):
        return ""  # databases and C programs cannot store the character 0
    if unit == 1:
        return text_codec.decode_text(data, encoding)
    try:
        return data.decode(WIDE_ENCODING)
    except UnicodeDecodeError:
        raise ValueError("found half of a surrogate pair, expected UTF-16 text") from None


def encode_text(text: str, *, unit: int, characters: int, encoding: str) -> bytes:
    """Encode the used part of a string, or a single character. Raises `ValueError` if it does not fit."""
    data = encode_characters(text, unit=unit, limit=characters or 1, encoding=encoding)
    if not characters:
        return data or bytes(unit)
    return characters.to_bytes(unit) + (len(data) // unit).to_bytes(unit) + data


def encode_characters(text: str, *, unit: int, limit: int, encoding: str) -> bytes:
    """Encode text without a header. Raises `ValueError` if it needs more than `limit` units."""
    data = text_codec.encode_text(text, WIDE_ENCODING if unit == 2 else encoding)
    length = len(data) // unit
    if length > limit:
        noun = "characters" if length == len(text) else "bytes" if unit == 1 else "UTF-16 code units"
        raise ValueError(f"found {length} {noun}, expected at most {limit}")
    return data
