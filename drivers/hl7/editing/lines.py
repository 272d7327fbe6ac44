"""Cuts a message into segments and the bytes between them, so that it can be put together unchanged."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from drivers.hl7.wire.blocks import BYTE_ORDER_MARK, before_frame_end, normalise_terminators
from drivers.hl7.wire.boundaries import is_message_header
from drivers.hl7.wire.definitions import SEGMENTS
from drivers.hl7.wire.message import SEGMENTS_MAX, Delimiters, parse_delimiters

_START: Final = re.compile(rb"(?:%b)?[\x0b\r\n \t]{0,1000}(?=MSH.{5})" % BYTE_ORDER_MARK, re.DOTALL)
# Some sites use longer names for their own segments.
_NAME: Final = re.compile(rb"Z[A-Z0-9]{1,7}|[A-Z][A-Z0-9]{2}")
_BLANK: Final = b"\n \t\x1a\x00"  # includes the end-of-file mark of DOS, and padding
_TEXT_FIELDS: Final = {"OBX": 5, "NTE": 3}
_STATUS_AFTER_TEXT: Final = 6  # from OBX-5 to OBX-11


class Lines(NamedTuple):
    """A message, which is `start`, then each segment followed by its end."""

    delimiters: Delimiters
    start: bytes  # byte order mark, start of an MLLP frame, blank lines
    segments: list[bytes]
    ends: list[bytes]  # terminator and blank lines
    names: list[str]  # empty for a line that is not a segment
    frame_end: bytes
    doubtful: dict[int, bytes]  # position → first bytes of the lines that may be text after a line break
    text_lines: set[int]  # positions of the lines that may be the rest of the preceding segment


def split_lines(data: bytes) -> Lines:
    """Split a message where `wire.message.parse` does. Raises ValueError with a message for the user."""
    match = _START.match(data)
    if match is None:
        raise ValueError(
            "found no MSH segment at the start, expected one HL7 v2 message: "
            "for a batch file, set `split: true` in the source"
        )
    at = match.end()
    delimiters = parse_delimiters(data[at : at + 16].decode("latin-1").split("\n", 1)[0])
    framed = before_frame_end(data)
    if data[len(framed) :].strip(b"\x1c\r" + _BLANK):
        raise ValueError("found data after the end of an MLLP frame, expected one message: set `split: true`")
    normalised = normalise_terminators(framed)  # same length
    terminator = b"\r" if normalised.find(b"\r", at) >= 0 else b"\n"
    pieces = normalised[at:].split(terminator, 2 * SEGMENTS_MAX)
    separator = delimiters.field.encode()
    segments, ends, names = [], [], []
    doubtful, text_lines = {}, set()
    stop = 0  # of the previous segment
    for piece in pieces:
        if segment := piece.lstrip(_BLANK).rstrip(b"\n\x1a"):
            start = at if segment is piece else at + piece.index(segment[:1])
            ends.append(data[stop:start])
            segments.append(segment)
            name = segment[:9].partition(separator)[0]
            names.append(name.decode() if _NAME.fullmatch(name) else "")
            is_after_line_feed = terminator == b"\r" and ends[-1] == b"\n" and names[-1] not in SEGMENTS
            if is_after_line_feed or (len(names) > 1 and _is_text(names, segments, separator)):
                text_lines.add(len(names) - 1)
                doubtful[len(names) - 1] = segment[:2]
                if names[-1] in SEGMENTS:
                    names[-1] = ""
            elif len(names[-1]) != 3:
                doubtful[len(names) - 1] = segment[:2]
            stop = start + len(segment)
        at += len(piece) + 1
    if len(segments) > SEGMENTS_MAX or len(pieces) > 2 * SEGMENTS_MAX:
        raise ValueError(f"found more than {SEGMENTS_MAX} segments, which is the limit")
    if (count := names.count("MSH")) > 1:
        raise ValueError(f"found {count} messages, expected one: set `split: true` in the source")
    ends.append(framed[stop:])
    return Lines(delimiters, ends[0], segments, ends[1:], names, data[len(framed) :], doubtful, text_lines)


def _is_text(names: list[str], segments: list[bytes], separator: bytes) -> bool:
    """Return whether the last line may be text, even if it starts like a segment, as `HIV||||||F` does."""
    name, line, previous = names[-1], segments[-1], names[-2]
    if not name or (name == "MSH" and not is_message_header(line, 0)):
        return True
    is_unknown = name not in SEGMENTS and name[0] != "Z"
    if not (is_unknown or line.startswith(separator * 3, 3)):
        return False
    if previous and segments[-2].count(separator) != _TEXT_FIELDS.get(previous):
        return False  # it does not end in a text
    status = b"".join(line.split(separator, _STATUS_AFTER_TEXT + 1)[_STATUS_AFTER_TEXT:][:1])
    return is_unknown or (previous != "NTE" and len(status) == 1 and status.isupper())
