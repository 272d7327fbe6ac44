"""Reads and writes multipart bodies piece by piece (RFC 2046, 5.1.1)."""

from __future__ import annotations

import enum
from collections.abc import Iterator
from typing import Final

from gateway.core.errors import RemoteProtocolError

# Limit (DICOMweb): Header fields of one part of a store request.
# Beyond: Status 400.
PART_HEADER_BYTES_MAX: Final = 16_384


class Boundary(enum.Enum):
    """The events between the pieces of content."""

    PART_START = enum.auto()
    PART_END = enum.auto()


class _State(enum.Enum):
    PREAMBLE = enum.auto()
    DELIMITER = enum.auto()
    CONTENT = enum.auto()
    EPILOGUE = enum.auto()


class MultipartReader:
    """Splits a body into the content of its parts. The parts' header fields are skipped."""

    def __init__(self, boundary: str) -> None:
        self._delimiter: Final = b"\r\n--" + boundary.encode("latin-1")
        self._buffer = b"\r\n"  # the first delimiter needs no line break before it
        self._state = _State.PREAMBLE

    @property
    def is_complete(self) -> bool:
        """Whether the closing delimiter has been read."""
        return self._state is _State.EPILOGUE

    def feed(self, data: bytes) -> Iterator[bytes | Boundary]:
        """Yield the events that `data` completes. Raises `RemoteProtocolError`."""
        buffer, at = self._buffer + data, 0
        while self._state is not _State.EPILOGUE:
            if self._state is _State.DELIMITER:
                if buffer.startswith(b"--", at):
                    self._state = _State.EPILOGUE
                    break
                end = buffer.find(b"\r\n\r\n", at, at + PART_HEADER_BYTES_MAX)
                if end < 0 and len(buffer) - at >= PART_HEADER_BYTES_MAX:
                    raise RemoteProtocolError(
                        f"found a part whose header does not end within {PART_HEADER_BYTES_MAX} bytes, "
                        "expected an empty line (CR LF) before its content"
                    )
                if end < 0:
                    break
                at, self._state = end + 4, _State.CONTENT
                yield Boundary.PART_START
            end, is_found = self._find_delimiter(buffer, at)
            is_content = self._state is _State.CONTENT
            if is_content and end > at:
                yield buffer[at:end]
            at = end
            if not is_found:
                break
            at, self._state = end + len(self._delimiter), _State.DELIMITER
            if is_content:
                yield Boundary.PART_END
        self._buffer = b"" if self.is_complete else buffer[at:]

    def _find_delimiter(self, buffer: bytes, at: int) -> tuple[int, bool]:
        """Return how far the content certainly goes, and whether a delimiter follows."""
        size, start = len(self._delimiter), at
        while (found := buffer.find(self._delimiter, start)) >= 0:
            following = buffer[found + size : found + size + 2]
            if len(following) < 2:
                return found, False
            if following in {b"--", b"\r\n"} or following[0] in b" \t":
                return found, True
            start = found + 1  # the content merely starts like the delimiter
        return max(at, len(buffer) - size + 1), False


def part_head(boundary: str, content_type: str, location: str = "") -> bytes:
    """Return the bytes before a part's content. `PART_TAIL` follows the content."""
    location_field = location and f"Content-Location: {location}\r\n"
    return f"--{boundary}\r\nContent-Type: {content_type}\r\n{location_field}\r\n".encode()


PART_TAIL: Final = b"\r\n"


def closing_delimiter(boundary: str) -> bytes:
    """Return the bytes after the last part."""
    return f"--{boundary}--\r\n".encode()
