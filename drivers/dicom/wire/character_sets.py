"""Decodes and encodes text by SpecificCharacterSet, with ISO 2022 (PS3.5, 6.1; PS3.3, C.12.1.1.2)."""

from __future__ import annotations

import re
from typing import Final

ESCAPE: Final = 0x1B
_SINGLE_BYTE: Final = (  # registration number, codec, escape sequence
    (100, "iso8859-1", b"-A"),
    (101, "iso8859-2", b"-B"),
    (109, "iso8859-3", b"-C"),
    (110, "iso8859-4", b"-D"),
    (144, "iso8859-5", b"-L"),
    (127, "iso8859-6", b"-G"),
    (126, "iso8859-7", b"-F"),
    (138, "iso8859-8", b"-H"),
    (148, "iso8859-9", b"-M"),
    (203, "iso8859-15", b"-b"),
    (166, "iso8859-11", b"-T"),
    (13, "shift_jis", b")I"),
)
_WITHOUT_EXTENSIONS: Final = {"ISO_IR 192": "utf-8", "GB18030": "gb18030", "GBK": "gbk"}
_CODECS: Final = {
    **{f"{kind} {number}": codec for kind in ("ISO_IR", "ISO 2022 IR") for number, codec, _ in _SINGLE_BYTE},
    "ISO 2022 IR 58": "gb2312",
    "ISO 2022 IR 149": "euc_kr",
    **_WITHOUT_EXTENSIONS,
}
CHARACTER_SETS: Final = (*_CODECS, "ISO 2022 IR 87", "ISO 2022 IR 159")
"""The supported values of SpecificCharacterSet, besides ASCII."""

_G0_ONE_BYTE: Final = (b"(B", b"(J")  # JIS X 0201 is read as ASCII: its yen sign separates values
_G0_TWO_BYTES: Final = (b"$B", b"$(D")
_G1: Final = {b"$)C": "euc_kr", b"$)A": "gb2312", **{escape: codec for _, codec, escape in _SINGLE_BYTE}}
_TOKEN: Final = re.compile(
    rb"\x1b([\x20-\x2f]*[\x30-\x7e]?)|([\x80-\xff]+)|([\x21-\x7e]+)|[^\x1b\x21-\x7e\x80-\xff]"
)
_DELIMITERS: Final = {"PN": b"\\^=", **dict.fromkeys(("LT", "ST", "UT"), b"")}
_ESCAPES: Final = {
    **{name: escape for name, codec in _CODECS.items() for escape, other in _G1.items() if codec == other},
    "ISO 2022 IR 87": b"$B",
    "ISO 2022 IR 159": b"$(D",
}
_SEPARATOR_OR_KANJI: Final = re.compile(rb"\\|\x1b\$(?:B|\(D)[^\x1b]*")
_SEPARATOR_OR_MULTI_BYTE: Final = {
    **dict.fromkeys(("gb18030", "gbk"), re.compile(rb"\\|[\x81-\xfe].", re.DOTALL)),
    "shift_jis": re.compile(_SEPARATOR_OR_KANJI.pattern + rb"|[\x81-\x9f\xe0-\xfc].", re.DOTALL),
}


def is_known_character_set(name: str) -> bool:
    """Return whether a value of SpecificCharacterSet is supported. An empty value means ASCII."""
    return name.strip() in {"", "ISO_IR 6", "ISO 2022 IR 6", *CHARACTER_SETS}


def initial_codec(character_sets: str) -> str:
    """Return the codec for text before any escape sequence, given the whole SpecificCharacterSet.

    If the first value is ASCII, a later one applies, because some devices omit the escape sequences.
    """
    codecs = [_CODECS[name] for name in map(str.strip, character_sets.split("\\")) if name in _CODECS]
    standalone = [codec for codec in codecs if codec in _WITHOUT_EXTENSIONS.values()]
    return next(iter(standalone or codecs), "ascii")


def decode_extended(data: bytes, codec: str, vr: str) -> str:
    """Decode a value that contains escape sequences, starting with the `initial_codec`.

    Invalid bytes, and text in an unknown character set, become U+FFFD.
    """
    if codec in _WITHOUT_EXTENSIONS.values():
        return data.decode(codec, "replace")
    delimiters = _DELIMITERS.get(vr, b"\\")
    parts: list[str] = []
    g0, g1 = _G0_ONE_BYTE[0], codec
    for token in _TOKEN.finditer(data):
        escape, high, low = token.groups()
        if escape is not None:
            if escape in _G0_ONE_BYTE or escape in _G0_TWO_BYTES or escape.startswith((b"(", b"$(")):
                g0 = escape
            elif escape in _G1:
                g1 = _G1[escape]
            else:
                parts.append("\ufffd")
                g1 = "ascii"
        elif high:
            parts.append(high.decode(g1, "replace"))
        elif low and g0 in _G0_TWO_BYTES:
            parts.append((b"\x1b" + g0 + low).decode("iso2022_jp_ext", "replace"))
        elif low and g0 not in _G0_ONE_BYTE:
            parts.append("\ufffd")
        else:
            parts.append(token[0].decode("ascii"))
            is_control = token[0] < b" "
            if is_control:
                g0 = _G0_ONE_BYTE[0]
            if codec != "ascii" and (is_control or any(byte in delimiters for byte in token[0])):
                g1 = codec  # PS3.5, 6.1.2.5.3
    return "".join(parts)


def encode_text(text: str, character_sets: str, vr: str) -> bytes | None:
    """Encode one value for a SpecificCharacterSet. Return None if a character is not in any of its sets."""
    if text.isascii():
        return text.encode()
    if (codec := initial_codec(character_sets)) in _WITHOUT_EXTENSIONS.values():
        return _encode_or_empty(text, codec) or None
    names = [name.strip() for name in character_sets.split("\\")]
    escapes = [_ESCAPES[name] for name in names if name in _ESCAPES]
    first = _ESCAPES.get(names[0], b"")
    home_g0, home_g1 = b"(J" if first == b")I" else b"(B", b"" if first.startswith(b"$") else first
    delimiters = _DELIMITERS.get(vr, b"\\").decode()
    g0, g1, encoded = home_g0, home_g1, bytearray()
    for character in (*text, ""):  # the empty string stands for the end
        if character.isascii():
            if g0 != home_g0:
                encoded += b"\x1b" + home_g0
            g0 = home_g0
            if character < " " or character in delimiters:  # PS3.5, 6.1.2.5.3
                encoded += b"\x1b" + home_g1 if home_g1 and g1 not in {home_g1, b""} else b""
                g1 = home_g1 if g1 else b""
            encoded += character.encode()
            continue
        candidates = ((escape, _encode_character(character, escape)) for escape in (g1, *escapes) if escape)
        escape, code = next((candidate for candidate in candidates if candidate[1]), (b"", b""))
        if not code:
            return None
        if escape in _G0_TWO_BYTES:
            encoded += b"" if escape == g0 else b"\x1b" + escape
            g0, g1 = escape, g1 if g1 != home_g1 else b""  # many readers need G1 designated again
        else:
            encoded += b"" if g0 == home_g0 else b"\x1b" + home_g0
            encoded += b"" if escape == g1 and g0 == home_g0 else b"\x1b" + escape
            g0, g1 = home_g0, escape
        encoded += code
    return bytes(encoded)


def _encode_character(character: str, escape: bytes) -> bytes:
    """Return the code of a character in the set that an escape sequence designates, or no bytes."""
    if escape in _G0_TWO_BYTES:
        code, prefix = _encode_or_empty(character, "iso2022_jp_ext"), b"\x1b" + escape
        return code[len(prefix) :][:2] if code.startswith(prefix) else b""
    code = _encode_or_empty(character, _G1[escape])
    return code if len(code) == (2 if escape.startswith(b"$") else 1) and min(code) >= 0xA0 else b""


def _encode_or_empty(text: str, codec: str) -> bytes:
    try:
        return text.encode(codec)
    except UnicodeEncodeError:
        return b""


def split_values(data: bytes, codec: str) -> list[bytes]:
    """Split encoded text at backslashes, except those that are a byte of a multi-byte character."""
    values, start = [], 0
    for token in _SEPARATOR_OR_MULTI_BYTE.get(codec, _SEPARATOR_OR_KANJI).finditer(data):
        if token[0] == b"\\":
            values.append(data[start : token.start()])
            start = token.end()
    return [*values, data[start:]]
