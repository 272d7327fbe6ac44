"""Parser for frames written as text: hexadecimal digits, one frame per line."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from gateway.core.encoding.text_files import decode_fixed
from gateway.core.formatting import truncate
from gateway.core.validation import Finding

_PRINTED: Final = re.compile(r"\[([0-9A-Fa-f]+)\]\s*$")  # at the end of a line of `gateway frames --hex`
_SEPARATORS: Final = re.compile(r"0x|[\s:,;-]+", re.IGNORECASE)
_ERROR_MESSAGE: Final = re.compile(
    r"(?:(?P<place>[^:]{1,60}): )?found (?P<found>.+?), expected (?P<expected>.+)", re.DOTALL
)
_CHARACTERS_SHOWN: Final = 40


class HexLine(NamedTuple):
    """The line number and bytes of one parsed line."""

    number: int
    octets: bytes


def hex_lines(data: bytes) -> Iterator[HexLine | Finding]:
    """Yield the bytes of each line, or a `Finding` if the line is invalid. Comments after # are ignored."""
    for number, line in enumerate(decode_fixed(data).text.splitlines(), 1):
        text = line.partition("#")[0].strip()
        if not text:
            continue
        printed = _PRINTED.search(text)
        digits = printed[1] if printed else _SEPARATORS.sub("", text)
        try:
            yield HexLine(number, bytes.fromhex(digits))
        except ValueError:
            excerpt = repr(truncate(text, _CHARACTERS_SHOWN))
            yield Finding(
                line=number, found=excerpt, expected="octets as hexadecimal digits, such as 68 04 07"
            )


def finding_from_error(line: int, message: str) -> Finding:
    """Convert a decoder's error message, such as `ASDU: found 3 octets, expected 6 at
    least`, to a `Finding`.
    """
    match = _ERROR_MESSAGE.fullmatch(message)
    if match is None:
        return Finding(line=line, found=message, expected="a frame that conforms to the standard")
    return Finding(line=line, place=match["place"] or "", found=match["found"], expected=match["expected"])
