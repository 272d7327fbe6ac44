"""Handles large JSON texts in slices.

A decoder holds the GIL for a whole call, so moving it to a thread is not enough to free the event loop.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import cache
from typing import Any, Final

import msgspec

SLICE_BYTES: Final = 64 << 10
SINGLE_CALL_BYTES_MAX: Final = 512 << 10  # a text of this size is decoded in one call
_RUN_LEVELS: Final = 16  # a more deeply nested item is split like a large one
# Atomic groups instead of possessive quantifiers on groups, which match wrongly in early 3.11 releases.
_CHARACTERS: Final = rb'(?>(?:[^"\\]++|\\.)*)'
_STRING: Final = b'"%b"' % _CHARACTERS


def decode_in_slices(data: bytes, decode: Callable[[bytes], Any]) -> Any:
    """Return `decode(data)` for an untyped msgspec decoder, using calls of about `SLICE_BYTES` each.

    Call it on a thread. The syntax check, which is several times faster, and each string take one call.
    """
    if len(data) <= SINGLE_CALL_BYTES_MAX:
        return decode(data)
    msgspec.json.decode(data, type=msgspec.Raw)
    return _Walker(data, decode).value()


def count_values(data: bytes, marks: bytes = b",[{") -> Iterator[int]:
    """Yield for each slice how many of the characters in `marks` it has outside strings."""
    is_in_string, carried = False, b""
    for start in range(0, len(data), SLICE_BYTES):
        block = (carried + data[start : start + SLICE_BYTES]).replace(b"\\\\", b"").replace(b'\\"', b"")
        carried = b"\\" if block.endswith(b"\\") else b""
        parts = block.split(b'"')
        outside = b"".join(parts[int(is_in_string) :: 2])
        is_in_string ^= len(parts) % 2 == 0
        yield sum(map(outside.count, marks))


@cache
def _patterns() -> tuple[re.Pattern[bytes], ...]:
    """Return the patterns for a run of complete items, a string's content, other scalars, and separators."""
    nested = b"(?!)"
    for _ in range(_RUN_LEVELS):
        nested = rb'[\[{](?>(?:[^"\[\]{}]++|%b|%b)*)[\]}]' % (_STRING, nested)
    run = rb'(?:(?>(?:[^"\[\]{},]++|%b|%b)+)(?:,|(?=[\]}])))+' % (_STRING, nested)
    return tuple(map(re.compile, (run, _CHARACTERS, rb"[^\s,\]}]+", rb"[\s,:]*")))


class _Walker:
    """Decodes a syntactically valid JSON text slice by slice."""

    def __init__(self, data: bytes, decode: Callable[[bytes], Any]) -> None:
        self._data: Final = data
        self._decode: Final = decode
        self._run, self._characters, self._scalar, self._separators = _patterns()
        self._at = 0

    def value(self) -> Any:
        opening = self._peek()
        if opening == b'"':
            return self._string()
        if opening not in {b"[", b"{"}:
            return self._decode(self._consume(self._scalar))
        self._at += 1
        closing = b"]" if opening == b"[" else b"}"
        result: Any = [] if opening == b"[" else {}
        while self._peek() != closing:
            if run := self._run.match(self._data, self._at, self._at + SLICE_BYTES):
                self._at = run.end()
                items = self._decode(opening + run[0].removesuffix(b",") + closing)
            else:
                items = [self.value()] if opening == b"[" else {self.value(): self.value()}
            (result.extend if opening == b"[" else result.update)(items)
        self._at += 1
        return result

    def _string(self) -> Any:
        start = self._at
        self._at += 1
        while not self._data.startswith(b'"', self._at):
            self._consume(self._characters, self._at + SLICE_BYTES + 1)  # an escape has two bytes
        self._at += 1
        return self._decode(self._data[start : self._at])

    def _peek(self) -> bytes:
        self._consume(self._separators)
        return self._data[self._at : self._at + 1]

    def _consume(self, pattern: re.Pattern[bytes], end: int = 0) -> bytes:
        match = pattern.match(self._data, self._at, end or len(self._data))
        assert match is not None  # the syntax is valid
        self._at = match.end()
        return match[0]
