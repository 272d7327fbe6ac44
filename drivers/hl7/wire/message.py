"""HL7 v2 messages as text (chapter 2, "Control"): delimiters, segments, escape sequences, character sets.

Fields are split only on demand.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from drivers.hl7.wire.blocks import (
    BLOCK_BYTES,
    BYTE_ORDER_MARK,
    before_frame_end,
    normalise_terminators,
    segment_blocks,
)
from gateway.core.documents.document import DocumentTooLargeError

# Limit (HL7): Segments in a message that a map or `where` reads.
# Beyond: The source rejects it (`AE`) if `where` needs it, or if all its routes have a map.
SEGMENTS_MAX: Final = 100_000
_FIELDS_SPLIT: Final = 10_000  # fields per segment; no path can address a later one
END: Final = "\r"  # the segment terminator; a message cannot choose another one
NULL: Final = '""'  # deletes the value, whereas an empty field leaves it unspecified
CHARACTER_SETS: Final = {
    "": "ascii",
    "ASCII": "ascii",
    **{f"8859/{part}": f"iso8859-{part}" for part in (1, 2, 3, 4, 5, 6, 7, 8, 9, 15)},
    "UNICODE UTF-8": "utf-8",
    "UNICODE": "utf-8",  # the only form of Unicode in which the header can be read as ASCII
    "ISO IR6": "ascii",
    **dict.fromkeys(("ISO IR14", "ISO IR87", "ISO IR159", "JAS2020", "JIS X 0202"), "iso2022_jp_ext"),
    "GB 18030-2000": "gb18030",
    "KS X 1001": "euc_kr",
    "BIG-5": "big5",
}
"""The Python codec for each value of MSH-18 (table 0211). The default is ASCII, or else UTF-8."""
_CODECS_BY_ALIAS: Final = {
    **{re.sub(r"[^A-Z0-9]", "", name): codec for name, codec in CHARACTER_SETS.items() if name},
    **{f"ISO8859{part}": f"iso8859-{part}" for part in (*range(1, 12), 13, 14, 15, 16)},
    **{f"{prefix}{page}": f"cp{page}" for prefix in ("WINDOWS", "WIN", "CP") for page in range(1250, 1259)},
    **dict.fromkeys(("UTF8", "ISOIR192"), "utf-8"),
    **dict.fromkeys(("LATIN1", "ISOIR100"), "iso8859-1"),
    **dict.fromkeys(("GB18030", "GBK", "GB2312"), "gb18030"),
    "USASCII": "ascii",
    "LATIN2": "iso8859-2",
    "LATIN9": "iso8859-15",
    "KOI8R": "koi8-r",
    "EUCKR": "euc_kr",
    "EUCJP": "euc_jp",
    "SHIFTJIS": "cp932",
    "ISO2022JP": "iso2022_jp_ext",
}
"""Names that senders use instead of those of table 0211, in upper case and without punctuation."""
_HEADER: Final = re.compile(rb"[^\r\n]*")
_NAME: Final = re.compile(r"[A-Z][A-Z0-9]{2}")  # a segment name
_TO_ASCII: Final = b"\x1b(B"  # ISO 2022
_LEADING_BYTES: Final = b"\x0b\r\n \t"
_TRAILING_BYTES: Final = b"\x1c\r\n"
_HEX: Final = re.compile(r"X((?:[0-9A-Fa-f]{2})+)")
_SKIP: Final = re.compile(r"\.sp ?\+?(\d{0,2})")
_SPACES: Final = re.compile(r"\.sk ?\+?(\d{0,2})")
_INDENT: Final = re.compile(r"\.(?:in|ti) ?[+-]?\d{1,3}")
_CHARACTER_SET: Final = re.compile(r"[CM]((?:[0-9A-Fa-f]{2}){2,3})")  # the bytes that follow ESC in ISO 2022
# an escape sequence that has no text equivalent
_OTHER: Final = re.compile(r"[CMXZ][0-9A-Za-z]*|\.[a-z]{2} ?[+-]?\d*")


class Delimiters(NamedTuple):
    """The delimiters of a message, from MSH-1 and MSH-2."""

    field: str = "|"
    component: str = "^"
    repetition: str = "~"
    escape: str = "\\"
    subcomponent: str = "&"
    truncation: str = ""  # marks a truncated text, since version 2.7; empty if none is declared

    @property
    def encoding(self) -> str:
        """The encoding characters, as written in MSH-2."""
        return self.component + self.repetition + self.escape + self.subcomponent


DEFAULT: Final = Delimiters()
DELIMITER_FIELDS: Final = (1, 2)
"""The MSH fields that hold the delimiters themselves."""
_USUAL: Final = f"MSH{DEFAULT.field}{DEFAULT.encoding}{DEFAULT.field}"


class Message:
    """A parsed message.

    Each segment is a tuple of raw fields: `segment[0]` is its name and `segment[3]` its field 3.

    Segments are split lazily, because routes typically need only one or two out of a hundred.
    """

    __slots__ = ("_first", "_lines", "_segments", "codec", "delimiters")

    def __init__(self, delimiters: Delimiters, lines: Sequence[str], codec: str) -> None:
        self.delimiters: Final = delimiters
        self.codec: Final = codec
        self._lines: Final = lines
        self._first: Final[dict[str, tuple[str, ...]]] = {}
        self._segments: tuple[tuple[str, ...], ...] | None = None

    @property
    def segments(self) -> tuple[tuple[str, ...], ...]:
        """All segments, in order."""
        if self._segments is None:
            self._segments = tuple(map(self._fields, self._lines))
        return self._segments

    def first(self, name: str) -> tuple[str, ...]:
        """Return the first segment with this name, or an empty tuple."""
        segment = self._first.get(name)
        if segment is None:
            starts = name, name + self.delimiters.field
            line = next(
                (
                    candidate
                    for candidate in self._lines
                    if candidate.startswith(starts[1]) or candidate == starts[0]
                ),
                None,
            )
            segment = self._first[name] = () if line is None else self._fields(line)
        return segment

    def count(self, name: str) -> int:
        """Return the number of segments with this name."""
        start = name + self.delimiters.field
        return sum([candidate.startswith(start) for candidate in self._lines])

    def contains(self, text: str) -> bool:
        """Return whether the raw text of any segment contains this text."""
        return any(text in line for line in self._lines)

    def _fields(self, line: str) -> tuple[str, ...]:
        field = self.delimiters.field
        fields = line.split(field, _FIELDS_SPLIT)
        if fields[0] == "MSH":  # MSH-1 is the separator itself, so the first field after it is MSH-2
            fields.insert(1, field)
        return tuple(fields)


def parse(data: bytes, *, is_lenient: bool = False, codec: str | None = None) -> Message:
    """Parse a message. Raises ValueError with a message for the user that contains none of the content.

    Segments end with CR. If there is no CR, LF is used instead; files may also have CRLF, MLLP framing or a
    byte order mark. With `is_lenient`, invalid bytes become replacement characters and any line counts as a
    segment, which is good enough for routing but not for translation. `codec` overrides MSH-18.
    """
    data = data.removeprefix(BYTE_ORDER_MARK).lstrip(_LEADING_BYTES).rstrip(_TRAILING_BYTES)
    if data[:3] != b"MSH" or len(data) < 8:
        raise ValueError("found no MSH segment at the start, expected an HL7 v2 message")
    delimiters = parse_delimiters(data[:16].decode("latin-1").split("\n", 1)[0])
    data = normalise_terminators(data)
    end = b"\r" if b"\r" in data else b"\n"
    stop = data.find(end)
    header = (data if stop < 0 else data[:stop]).decode("latin-1").split(delimiters.field, 18)
    named = header[17] if len(header) > 17 else ""
    if codec is None and not named.strip() and is_undeclared_utf8(data):
        codec = "utf-8"
    codec = codec or named_codec(named, delimiters) or ("ascii" if is_lenient else None)
    if codec is None:
        raise ValueError(
            "found an unsupported character set in MSH-18, "
            f"expected {', '.join(filter(None, CHARACTER_SETS))}"
        )
    lines: list[str] = []
    for block in (data,) if len(data) <= BLOCK_BYTES else segment_blocks(data, end):
        # In ISO 2022 each segment starts in ASCII, whatever state the previous one ended in.
        encoded = block.replace(end, _TO_ASCII + end) if codec.startswith("iso2022") else block
        try:
            lines += _lines(encoded.decode(codec, "replace" if is_lenient else "strict"), end.decode())
        except UnicodeDecodeError as error:
            number = len(lines) + len(_lines(encoded[: error.start + 1].decode("latin-1"), end.decode()))
            expected = (
                f"{codec}, according to MSH-18"
                if named
                else "ASCII, UTF-8, or another character set in MSH-18"
            )
            raise ValueError(f"found invalid bytes in segment {number}, expected {expected}") from None
        if len(lines) > SEGMENTS_MAX:
            raise DocumentTooLargeError(f"found more than {SEGMENTS_MAX} segments, which is the limit")
    if not is_lenient:
        field = delimiters.field
        starts = {line[:4] for line in lines}
        invalid = {
            start for start in starts if start[3:] not in {"", field} or not _NAME.fullmatch(start[:3])
        }
        if invalid:
            number = next(number for number, line in enumerate(lines, 1) if line[:4] in invalid)
            expected = "expected one such as PID"
            raise ValueError(f"found no segment name at the start of segment {number}, {expected}")
    return Message(delimiters, lines, codec)


def is_undeclared_utf8(data: bytes) -> bool:
    """Return whether a message without MSH-18 has characters outside ASCII, all of which are valid UTF-8.

    Text in another character set is hardly ever valid UTF-8.
    """
    if data.isascii():
        return False
    decoder = codecs.getincrementaldecoder("utf-8")()
    try:
        for start in range(0, len(data), BLOCK_BYTES):
            decoder.decode(data[start : start + BLOCK_BYTES])
        decoder.decode(b"", final=True)
    except UnicodeDecodeError:
        return False
    return True


def _lines(text: str, end: str) -> list[str]:
    """Split text into segments, skipping blank lines."""
    return [line.strip("\n") for line in text.split(end) if line and not line.isspace()]


def prepare_for_sending(data: bytes) -> bytes:
    """Prepare a message from a file for sending: remove the byte order mark and framing, and end segments
    with CR.

    A message that is already in this form is returned byte for byte.
    """
    data = data.removeprefix(BYTE_ORDER_MARK)
    if data[:1] == b"\x0b":
        data = before_frame_end(data[1:])
    if b"\r" not in data:
        return data.replace(b"\n", b"\r")
    data = normalise_terminators(data).replace(b"\r\n", b"\r")
    return data.rstrip(b"\n") + b"\r" if data.endswith(b"\n") else data


def with_character_set(message: bytes, delimiters: Delimiters, name: str) -> bytes:
    """Return the message with `name` in MSH-18, for a message that specifies no character set."""
    header = _HEADER.match(message)[0]  # type: ignore[index]  # it always matches
    rest = message[len(header) :]
    field = delimiters.field.encode()
    fields = header.split(field, 18)
    fields += [b""] * (18 - len(fields))  # MSH-1 is the separator itself
    fields[17] = name.encode()
    return field.join(fields) + rest


def parse_delimiters(start: str) -> Delimiters:
    """Parse the delimiters from the start of a message. Raises ValueError with a message for the user."""
    if start.startswith(_USUAL):
        return DEFAULT
    field = start[3:4] or "\r"  # a header that ends after MSH is rejected below
    encoding = start[4:].split(field, maxsplit=1)[0].split("\r", maxsplit=1)[0]
    if len(encoding) > 4 and encoding[2] == encoding[3]:  # the sender escaped the escape character
        encoding = encoding[:3] + encoding[4:]
    declared = field + encoding[:4]
    characters = declared + DEFAULT.encoding[len(encoding) :]
    is_valid = len(declared) >= 2 and len(set(declared)) == len(declared)
    if not is_valid or any(char.isalnum() or not " " < char < "\x7f" for char in declared):
        raise ValueError("found invalid delimiters in MSH-1 and MSH-2, expected distinct ones such as |^~\\&")
    truncation = encoding[4:5]
    return Delimiters(*characters)._replace(truncation="" if truncation in characters else truncation)


def unescape(text: str, delimiters: Delimiters, codec: str) -> str:
    """Resolve the escape sequences in a text: delimiters (F, S, T, R, E, P), hexadecimal (X), .br and .sp.

    Hexadecimal data is decoded in the message's character set. Line breaks become LF, however the sender
    wrote them. Highlighting (H, N), fill modes and indents are dropped. The C and M sequences switch the
    character set of the following text (ISO 2022). Sequences without a text equivalent, and a lone escape
    character, are left as they are.
    """
    escape = delimiters.escape
    if escape not in text:
        return text
    replacements = {
        "F": delimiters.field,
        "S": delimiters.component,
        "T": delimiters.subcomponent,
        "R": delimiters.repetition,
        "E": escape,
        "H": "",
        "N": "",
        ".br": "\n",
        ".ce": "\n",
        ".fi": "",
        ".nf": "",
    }
    if delimiters.truncation:
        replacements["P"] = delimiters.truncation
    parts = text.split(escape)
    output, at = [parts[0]], 1
    while at < len(parts):
        code, is_closed = parts[at], at + 1 < len(parts)
        meaning = replacements.get(code) if is_closed else None
        if meaning is None and is_closed:
            meaning = _resolve_sequence(code, codec, escape)
        if meaning is None:  # a lone escape character
            output += [escape, code]
            at += 1
        else:
            switched = _decode_after_charset_switch(code, parts[at + 1])
            output += [meaning, parts[at + 1]] if switched is None else [switched]
            at += 2
    return _normalise_line_breaks("".join(output))


def _normalise_line_breaks(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _decode_after_charset_switch(code: str, text: str) -> str | None:
    """Decode the text after a sequence that switches the character set.

    Return None if it is not such a known sequence.
    """
    named = _CHARACTER_SET.fullmatch(code)
    if named is None:
        return None
    try:
        decoded = (b"\x1b" + bytes.fromhex(named[1]) + text.encode("ascii")).decode("iso2022_jp_2")
    except UnicodeError:
        return None
    return None if "\x1b" in decoded else decoded


def _resolve_sequence(code: str, codec: str, escape: str) -> str | None:
    if digits := _HEX.fullmatch(code):
        decoded = _try_decode(bytes.fromhex(digits[1]), codec)
        if decoded is not None:
            return decoded
    if _INDENT.fullmatch(code):
        return ""
    if spaces := _SPACES.fullmatch(code):
        return " " * int(spaces[1] or 1)
    if lines := _SKIP.fullmatch(code):
        return "\n" * int(lines[1] or 1)
    return f"{escape}{code}{escape}" if _OTHER.fullmatch(code) else None


def _try_decode(data: bytes, codec: str) -> str | None:
    try:
        return data.decode(codec)
    except UnicodeDecodeError:
        return None


def escape(text: str, delimiters: Delimiters = DEFAULT) -> str:
    """Escape the delimiters in a text.

    Line breaks become the .br sequence, and other control characters hexadecimal ones.
    """
    text = _normalise_line_breaks(text)
    if text == NULL:
        return f"{delimiters.escape}X2222{delimiters.escape}"  # two literal quotation marks, not a deletion
    table = _escape_table(delimiters)
    return "".join([text[at : at + BLOCK_BYTES].translate(table) for at in range(0, len(text), BLOCK_BYTES)])


@lru_cache(maxsize=8)
def _escape_table(delimiters: Delimiters) -> dict[int, str]:
    codes = {
        **{chr(number): f"X{number:02X}" for number in range(ord(" "))},
        delimiters.escape: "E",
        delimiters.field: "F",
        delimiters.component: "S",
        delimiters.subcomponent: "T",
        delimiters.repetition: "R",
        "\n": ".br",
    }
    return {ord(char): f"{delimiters.escape}{code}{delimiters.escape}" for char, code in codes.items()}


def named_codec(character_sets: str, delimiters: Delimiters) -> str | None:
    """Return the Python codec for an MSH-18 value, or None if it is unknown.

    The first repetition is the message's character set. Later ones apply to parts of texts, which select them
    with escape sequences. Japanese texts switch between them, so one ISO 2022 codec reads them all.
    """
    if delimiters.repetition not in character_sets:
        return codec_by_name(character_sets)
    first, *others = map(codec_by_name, character_sets.split(delimiters.repetition))
    return next((codec for codec in others if codec and codec.startswith("iso2022")), first)


def codec_by_name(name: str) -> str | None:
    """Return the codec for a name of table 0211 or a common alias such as `UTF-8`, or None if unknown."""
    return CHARACTER_SETS.get(name.strip()) or _CODECS_BY_ALIAS.get(re.sub(r"[\s_/-]", "", name.upper()))


def lookup_codec(character_set: str) -> str:
    """Return the Python codec for an MSH-18 value. Raises ValueError if it is unknown."""
    codec = codec_by_name(character_set)
    if codec is None:
        raise ValueError(f"MSH-18: expected one of {', '.join(filter(None, CHARACTER_SETS))}")
    return codec
