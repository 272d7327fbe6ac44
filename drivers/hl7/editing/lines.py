"""Cuts a message into segments and the bytes between them, so that it can be put together unchanged."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from drivers.hl7.wire.blocks import BYTE_ORDER_MARK, before_frame_end, normalise_terminators
from drivers.hl7.wire.definitions import SEGMENTS
from drivers.hl7.wire.message import SEGMENTS_MAX, Delimiters, parse_delimiters

_START: Final = re.compile(rb"(?:%b)?[\x0b\r\n \t]{0,1000}(?=MSH.{5})" % BYTE_ORDER_MARK, re.DOTALL)
# Some sites use longer names for their own segments.
_NAME: Final = re.compile(rb"Z[A-Z0-9]{1,7}|[A-Z][A-Z0-9]{2}")
_BLANK: Final = b"\n \t\x1a\x00"  # includes the end-of-file mark of DOS, and padding


class Lines(NamedTuple):
    """A message, which is `start`, then each segment followed by its end."""

    delimiters: Delimiters
    start: bytes  # byte order mark, start of an MLLP frame, blank lines
    segments: list[bytes]
    ends: list[bytes]  # terminator and blank lines
    names: list[str]  # empty for a line that is not a segment
    frame_end: bytes
    doubtful: dict[int, bytes]  # position → first bytes of the lines that may be text after a line break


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
    doubtful = {}
    stop = 0  # of the previous segment
    for piece in pieces:
        if segment := piece.lstrip(_BLANK).rstrip(b"\n\x1a"):
            start = at if segment is piece else at + piece.index(segment[:1])
            ends.append(data[stop:start])
            segments.append(segment)
            name = segment[:9].partition(separator)[0]
            names.append(name.decode() if _NAME.fullmatch(name) else "")
            is_after_line_feed = terminator == b"\r" and ends[-1] == b"\n" and names[-1] not in SEGMENTS
            if len(names[-1]) != 3 or is_after_line_feed:
                doubtful[len(names) - 1] = segment[:2]
            stop = start + len(segment)
        at += len(piece) + 1
    if len(segments) > SEGMENTS_MAX or len(pieces) > 2 * SEGMENTS_MAX:
        raise ValueError(f"found more than {SEGMENTS_MAX} segments, which is the limit")
    if (count := names.count("MSH")) > 1:
        raise ValueError(f"found {count} messages, expected one: set `split: true` in the source")
    ends.append(framed[stop:])
    return Lines(delimiters, ends[0], segments, ends[1:], names, data[len(framed) :], doubtful)
