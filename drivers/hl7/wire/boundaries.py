"""Distinguishes the segments that begin or end a message or batch from text such as `MSH-2: LOST`.

Senders leave line breaks in reports unescaped, so a segment name at the start of a line is not enough.
"""

from __future__ import annotations

import re
from typing import Final

NAMES: Final = (b"MSH", b"FHS", b"BHS", b"BTS", b"FTS")
LOOKAHEAD_BYTES: Final = 1024  # of a line, to classify it
_LINE: Final = re.compile(rb"[^\r\n\x1a\x1c]*+")
# The usual encoding characters, or other punctuation between two field separators.
_DELIMITERS: Final = re.compile(
    rb"...(?:[^A-Za-z0-9\r\n]{1,3}\^~|(?P<field>%(p)b)(?P<encoding>(?:(?!(?P=field))%(p)b){2,5})(?P=field))"
    % {b"p": rb"[!-/:-@\[-`{-~]"}
)
_MESSAGE_TYPE: Final = re.compile(rb"[A-Z][A-Z0-9]{2}\b")
_TRAILER_FIELDS: Final = 3
_HEADER_SEPARATORS: Final = 6  # up to the time, in field 7
_NEXT_FRAME: Final = (b"\x1c\x0b", b"\x1c\r\x0b", b"\x1c\n\x0b", b"\x1c\r\n\x0b")


def is_message_header(data: bytes, at: int) -> bool:
    """Return whether the `MSH` at `at` is followed by delimiters, or by fields with a message type."""
    line = _line_at(data, at)
    return _declares_delimiters(line) or (line[3:4] == b"|" and _has_message_type(line))


def _line_at(data: bytes | bytearray, at: int) -> bytes:
    return bytes(_LINE.match(data, at, at + LOOKAHEAD_BYTES)[0])  # type: ignore[index]  # it always matches


def _declares_delimiters(line: bytes) -> bool:
    match = _DELIMITERS.match(line)
    if match is None:
        return False
    encoding = match["encoding"]
    return encoding is None or len(set(encoding)) == len(encoding)


def _has_message_type(line: bytes) -> bool:
    fields = line.split(line[3:4], 8)
    return len(fields) > 8 and _MESSAGE_TYPE.match(fields[8]) is not None


class Boundaries:
    """Classifies the lines of one file or frame that start with one of `NAMES`, in order."""

    def __init__(self) -> None:
        self._field = b"|"  # the field separator of the current message
        self._batch_field = b""  # that of the batch, if there is one
        self._is_in_message = False
        self._ends_with_cr = False  # the last header did, so a lone LF may be part of a text

    def accept(self, data: bytes | bytearray, at: int = 0) -> bool:
        """Return whether the line at `at` is a header or trailer, and if so, record it."""
        line = _line_at(data, at)
        name, field = line[:3], line[3:4]
        if name not in NAMES or field.isalnum():
            return False
        is_header = not name.endswith(b"TS")
        is_declared = is_header and _declares_delimiters(line) and not self._is_punctuated_text(line)
        if not is_declared and not self._is_segment(line, data, at):
            return False
        self._is_in_message = name == b"MSH"
        if self._is_in_message:
            self._field = field if is_declared else b"|"
            self._ends_with_cr = len(line) == LOOKAHEAD_BYTES or data.startswith(b"\r", at + len(line))
        elif is_header:
            self._batch_field = field or b"|"
        return True

    def _is_punctuated_text(self, line: bytes) -> bool:
        """Return whether a line such as `BHS:(+):group A` has new delimiters, but no fields of a header."""
        field = line[3:4]
        is_usual = field in {b"|", self._field, self._batch_field} or b"^~" in line[:8]
        return self._is_in_message and not is_usual and line.count(field) < _HEADER_SEPARATORS

    def _is_segment(self, line: bytes, data: bytes | bytearray, at: int) -> bool:
        """Classify a trailer, or a header without valid delimiters."""
        name, field = line[:3], line[3:4]
        if name == b"MSH" and (not self._is_in_message or data.endswith(_NEXT_FRAME, 0, at)):
            return bool(field)  # an invalid message, which is rejected later
        is_after_cr = data.endswith((b"\r", b"\r\n"), 0, at)
        may_be_text = self._is_in_message and self._ends_with_cr and at > 0 and not is_after_cr
        if not field:
            return name != b"MSH" and not may_be_text and (bool(self._batch_field) or not self._is_in_message)
        if field not in {self._field, self._batch_field}:
            return False
        if not self._is_in_message:
            return True
        # The name may be the last word of a text, followed by the remaining fields of its segment.
        fields = line.rstrip(field).split(field)[1:]
        if name.endswith(b"TS"):
            count = fields[0].strip() if fields else b""
            is_expected = not may_be_text and (not count or bool(self._batch_field))
            return len(fields) <= _TRAILER_FIELDS and (count.isdigit() or is_expected)
        is_text = may_be_text or (bool(fields) and not any(fields[:3]))
        return name == b"MSH" and (_has_message_type(line) or not is_text)
