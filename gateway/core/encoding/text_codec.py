"""Converts between text and the bytes in a device, as the tag key `encoding` specifies."""

from __future__ import annotations

import codecs
import re
from typing import Final

DEFAULT_CODE_PAGE: Final = "windows-1252"
_CHARACTER_SETS: Final = re.compile(
    r"ascii|utf-8|utf-16(-[bl]e)?|cp\d+|iso8859-\d+|koi8-.|mac-.+|gb.+|big5.*|euc_.+|shift_jis.*|tis-620"
)  # canonical names; Python also has codecs for escapes, domain names and compression


def is_encoding(name: str) -> bool:
    """Return whether `name` is a Python codec for a character set without shift states."""
    try:
        return name.isascii() and bool(_CHARACTER_SETS.fullmatch(codecs.lookup(name).name))
    except (LookupError, ValueError):
        return False


def codec_of(encoding: str) -> str:
    """Return the Python codec for an encoding. `utf-16` is big-endian, without a byte order mark."""
    name = codecs.lookup(encoding).name
    return "utf-16-be" if name == "utf-16" else name


def is_wide(encoding: str) -> bool:
    """Return whether an encoding has units of two bytes, so that its text contains zero bytes."""
    return codec_of(encoding).startswith("utf-16")


def decode_text(data: bytes, encoding: str | None) -> str:
    """Decode text. Raises `ValueError` if it is evidently in another encoding.

    The default is Windows-1252. It excludes UTF-8 beyond ASCII, which other text hardly ever is by chance.
    """
    if not encoding:
        if data.isascii():
            return data.decode("ascii")
        if _is_multibyte_utf8(data):
            raise ValueError(
                f"found text in UTF-8, expected {DEFAULT_CODE_PAGE}: set `encoding` for this tag"
            )
        encoding = DEFAULT_CODE_PAGE
    try:
        return data.decode(codec_of(encoding))
    except UnicodeDecodeError as error:
        raise ValueError(
            f"found the byte {data[error.start]:#04x}, expected {encoding}: set `encoding` for this tag"
        ) from None


def encode_text(text: str, encoding: str | None) -> bytes:
    """Encode text. Raises `ValueError` unless `decode_text` would give the same text again."""
    name = encoding or DEFAULT_CODE_PAGE
    try:
        data = text.encode(codec_of(name))
    except UnicodeEncodeError as error:
        raise ValueError(f"found {text[error.start]!r}, expected characters of {name}") from None
    if not encoding and _is_multibyte_utf8(data):
        raise ValueError(
            f"found {text!r:.40}, whose Windows-1252 bytes are also valid UTF-8, expected text that can be "
            "read back; set `encoding: windows-1252` on the tag"
        )
    if (stored := decode_text(data, name)) != text:  # Shift JIS encodes the yen sign as a backslash
        raise ValueError(f"found {text!r:.40}, which becomes {stored!r:.40}, expected characters of {name}")
    return data


def _is_multibyte_utf8(data: bytes) -> bool:
    try:
        return len(data.decode("utf-8")) < len(data)
    except UnicodeDecodeError:
        return False
