"""The content type and character set of an HTTP body that contains HL7 messages.

In HTTP, the `charset` parameter determines how the body is encoded, and MSH-18 is ignored. Everywhere else
MSH-18 determines it, so a message is converted when it crosses this boundary.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from drivers.hl7.editing.coding import Coding, is_plain_ascii
from drivers.hl7.editing.draft import Hl7Draft
from drivers.hl7.editing.escapes import recoded
from drivers.hl7.wire.blocks import BYTE_ORDER_MARK
from drivers.hl7.wire.header import read_header
from drivers.hl7.wire.message import Delimiters, codec_by_name, named_codec, with_character_set
from gateway.core.documents.document_editing import Content

# The specification says x-application/hl7-v2+er7, but its reference implementation accepts only this type.
MEDIA_TYPE: Final = "application/hl7-v2"
UTF_8: Final = "UNICODE UTF-8"
_HL7_TYPE: Final = re.compile(r"(x-)?application/(x-)?hl7-v2(\+er7)?")
_CHARSET: Final = re.compile(r';\s*charset\s*=\s*"?([^";\s]*)', re.IGNORECASE)
_WIDE_CODECS: Final = frozenset({"utf-16", "utf-16be", "utf-16le"})
_WIDE_MARKS: Final = (b"\xff\xfe", b"\xfe\xff")


class ContentType(NamedTuple):
    """A parsed Content-Type header, in lower case. Missing parts are empty."""

    media_type: str
    charset: str

    @classmethod
    def parse(cls, header: str) -> ContentType:
        """Parse the value of the header."""
        match = _CHARSET.search(header)
        return cls(header.partition(";")[0].strip().lower(), match[1].lower() if match else "")

    @property
    def is_other_format(self) -> bool:
        """Whether the body is declared as something that cannot be a pipe-delimited message."""
        return any(name in self.media_type for name in ("xml", "json", "multipart/"))

    @property
    def codec(self) -> str | None:
        """The Python codec of the body, or None if the charset is unknown. The default is UTF-8."""
        return self.charset if self.charset in _WIDE_CODECS else codec_by_name(self.charset or "utf-8")

    @property
    def for_response(self) -> str:
        """The header for the acknowledgement, which has the request's type if that is an HL7 type."""
        return f"{self.media_type if _HL7_TYPE.fullmatch(self.media_type) else MEDIA_TYPE}; charset=utf-8"


def body_as_utf8(body: bytes, codec: str) -> bytes | None:
    """Convert a body to UTF-8. Return None if it is not valid in `codec`."""
    if codec == "utf-16" and not body.startswith(_WIDE_MARKS):
        codec = "utf-16be"  # RFC 2781, 4.3
    if is_plain_ascii(body) and codec not in _WIDE_CODECS:
        return body
    try:
        text = body.decode(codec)
    except UnicodeDecodeError:
        return None
    return body if codec == "utf-8" else text.encode()


def from_utf8(message: bytes, *, default: str | None) -> bytes:
    """Convert a message from UTF-8 to the character set in its MSH-18, or else to `default`.

    If there is neither, or it cannot represent the text, the message stays UTF-8 and MSH-18 is set to that.
    Raises `ValueError` without quoting the message.
    """
    content = message.removeprefix(BYTE_ORDER_MARK)
    if content.isascii():
        return message
    try:
        header = read_header(message)
    except ValueError:  # the message is rejected later
        return message
    codec = named_codec(header.character_set or default or "", header.delimiters)
    if codec == "utf-8":
        return message
    try:
        return content.decode().encode(codec or "ascii")
    except UnicodeEncodeError:
        if codec not in {None, "ascii"}:
            message = _convert_escapes(message, header.delimiters, _Utf8Text(codec))
        return with_character_set(message, header.delimiters, UTF_8)


class _Utf8Text(Coding):
    """The coding of a message whose text is UTF-8, but whose escape sequences refer to `codec`."""

    def decode(self, data: bytes) -> str:
        return data.decode()


def _convert_escapes(message: bytes, delimiters: Delimiters, source: _Utf8Text) -> bytes:
    marks, target = [f"{delimiters.escape}{code}".encode() for code in "XCM"], Coding("utf-8")
    if not any(mark in message for mark in marks):
        return message
    try:
        return b"".join(
            recoded(content := line.rstrip(b"\r\n"), delimiters, source, target) + line[len(content) :]
            if any(mark in line for mark in marks)
            else line
            for line in message.splitlines(keepends=True)
        )
    except ValueError:
        raise ValueError(
            f"found characters that {source.codec} lacks and escape sequences that cannot be converted to "
            f"UTF-8, expected {UTF_8} in MSH-18"
        ) from None


def to_utf8(message: bytes) -> bytes:
    """Convert a message from the character set in its MSH-18 to UTF-8, and set MSH-18 accordingly.

    ASCII and UTF-8 are returned unchanged. Raises `ValueError` without quoting the message.
    """
    if is_plain_ascii(message):
        return message
    header = read_header(message)
    codec = named_codec(header.character_set, header.delimiters)
    if codec in {"ascii", "utf-8"}:
        if body_as_utf8(message, "utf-8") is None:
            raise ValueError(
                "MSH-18: found bytes that are neither ASCII nor UTF-8, expected their character set in "
                "MSH-18 or in the source's `character_set`, because HL7 over HTTP is sent as UTF-8"
            )
        return message
    draft = Hl7Draft(Content.of(message))
    draft.recode(UTF_8)
    return b"".join(draft.finish().chunks())
