"""Decodes a user's text file, as editors, spreadsheets and vendors' tools save it.

`decode_file` is for imports: it guesses the code page, so its callers name the guess in their preview. The
other functions never guess. Only they may decode a file that a running site reads.
"""

from __future__ import annotations

import codecs
import contextlib
import re
from typing import Final, NamedTuple

from gateway.core.errors import FileContentError, FoundExpectedError

_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)
_WESTERN: Final = "cp1252"
# The signs of units in Windows-1252: € ‰ ° ± ² µ · ³ º and the no-break space. Beside another byte outside
# ASCII, they may be half of a character. Beside a vowel, the last two signs may be the letters ł and ş.
_UNIT_SIGNS: Final = re.compile(
    rb"(?<![\x80-\xff])"
    rb"(?:[\x80\x89\xa0\xb0-\xb2\xb5\xb7]|(?<![aeiouy])[\xb3\xba](?![aeiouy]))+"
    rb"(?![\x80-\xff])"
)
_CELL: Final = re.compile(rb"[^,;\t\r\n]+")


class DecodedText(NamedTuple):
    """The text of a file, and how it was read."""

    text: str
    encoding: str
    guessed_line: int = 0  # the first line that is not UTF-8, if the encoding is only assumed

    @property
    def is_guessed(self) -> bool:
        """Whether neither the file nor the user has named the encoding."""
        return self.guessed_line > 0


def marked_encoding(data: bytes) -> str | None:
    """Return the encoding that a byte order mark or the zero bytes of UTF-16 indicate, or None."""
    for mark, name in _MARKS:
        if data.startswith(mark):
            return name
    if b"\0" not in data:
        return None
    even, odd = data[::2].count(0), data[1::2].count(0)
    if max(even, odd) * 4 < len(data) // 2 or min(even, odd) * 8 > max(even, odd):
        return None
    return "utf-16-le" if odd > even else "utf-16-be"


def is_utf8_beyond_ascii(data: bytes) -> bool:
    """Return whether a file is valid UTF-8, and not only ASCII. Text in a code page hardly ever is."""
    return not data.isascii() and data.decode(errors="ignore").encode() == data


def decode_file(data: bytes, file: str, encoding: str | None = None) -> DecodedText:
    """Decode a file to import: as Unicode, or else in `encoding`, or else in a guessed code page.

    The line ends of classic Mac OS become line feeds. Raises `ConfigError`.
    """
    guessed_line = 0
    if not (encoding := marked_encoding(data) or (None if is_utf8_beyond_ascii(data) else encoding)):
        if b"\0" in data:
            raise FileContentError(
                FoundExpectedError("a zero byte", "a UTF-8 text table or a workbook", f"{file}:1:1")
            )
        try:
            return DecodedText(_with_line_feeds(data.decode()), "utf-8")
        except UnicodeDecodeError as error:
            guessed_line = _line_of(error)
        encoding = _guess_code_page(data, f"{file}:{guessed_line}:1")
    return DecodedText(_with_line_feeds(decode_as(data, file, encoding)), encoding, guessed_line)


def decode_unicode(data: bytes, file: str) -> str:
    """Decode a file whose format requires Unicode, such as JSON. Raises `ConfigError`."""
    return decode_as(data, file, marked_encoding(data) or "UTF-8")


def decode_fixed(data: bytes, code_page: str | None = None) -> DecodedText:
    """Decode a file as Unicode, or else in `code_page`, or else as Windows-1252.

    Raises `LookupError` or `ValueError` if `code_page` is unknown or does not fit. In the other encodings,
    invalid bytes become U+FFFD.
    """
    if marked := marked_encoding(data):
        return DecodedText(data.decode(marked, "replace"), marked)
    try:
        return DecodedText(data.decode(), "utf-8")
    except UnicodeDecodeError as error:
        if code_page is not None:
            return DecodedText(data.decode(code_page), code_page)
        return DecodedText(data.decode(_WESTERN, "replace"), _WESTERN, _line_of(error))


def as_utf8(data: bytes, file: str, encoding: str) -> bytes:
    """Convert a file to UTF-8, including its XML declaration. Raises `ConfigError`."""
    text = decode_as(data, file, encoding)
    return re.sub(r"""\A(<\?xml [^>]{0,80}encoding=["'])[\w-]+""", r"\1UTF-8", text).encode(errors="replace")


def decode_as(data: bytes, file: str, encoding: str) -> str:
    """Decode a file in `encoding`. Raises `ConfigError`."""
    try:
        return data.decode(encoding).removeprefix("\ufeff")
    except UnicodeDecodeError as error:
        found = f"the byte {error.object[error.start]:#04x}"
        expected = encoding.removesuffix("-sig")
        raise FileContentError(
            FoundExpectedError(found, f"{expected} text", f"{file}:{_line_of(error)}:1")
        ) from None
    except (LookupError, ValueError):
        raise FileContentError(
            FoundExpectedError(f"encoding {encoding!r:.60}", "an encoding such as cp1252, gb18030 or cp932")
        ) from None


def _guess_code_page(data: bytes, position: str) -> str:
    import chardet  # lazy import: a running site needs it only for an import

    # chardet knows languages, so it gets only words. Plain ASCII would outweigh the few that tell code pages
    # apart, and it would take the signs of units for letters.
    cells = (cell[0] for cell in _CELL.finditer(_UNIT_SIGNS.sub(b"", data)))
    words = b"".join(cell for cell in cells if not cell.isascii())
    if not words:
        return _WESTERN
    # A few words fit too many of the older code pages, such as those of DOS.
    era = chardet.EncodingEra.MODERN_WEB
    for guess in chardet.detect_all(words, ignore_threshold=True, encoding_era=era, compat_names=False):
        if encoding := guess["encoding"]:
            with contextlib.suppress(UnicodeDecodeError):  # the rest of the file rules it out
                data.decode(encoding)
                is_western = words.decode(encoding) == words.decode(_WESTERN, "replace")
                return _WESTERN if is_western else encoding  # é and ü are in cp1250 too, but ³ is not
    raise FileContentError(FoundExpectedError("bytes in no known encoding", "UTF-8 text", position))


def _line_of(error: UnicodeDecodeError) -> int:
    return error.object.count(b"\n", 0, error.start) + 1


def _with_line_feeds(text: str) -> str:
    return text if "\n" in text else text.replace("\r", "\n")
