"""As much of HTTP/1.1 (RFC 9112) as gateways use: requests with a known length, and answers. No I/O."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import Final

import msgspec

# Limit (Fleet): Request line and header at the fleet server.
# Beyond: 431.
HEAD_BYTES_MAX: Final = 8192  # request line and header fields together
_TOKEN: Final = r"[!#$%&'*+.^_`|~0-9A-Za-z-]+"  # noqa: S105 - RFC 9110 §5.6.2
_HEAD: Final = re.compile(rf"({_TOKEN}) (/[!-~]*) HTTP/1\.([01])((?:\r\n{_TOKEN}:[\t -~\x80-\xff]*)*)")
_LENGTH: Final = re.compile(r"[0-9]{1,12}")
_STATUS_LINES: Final = {one.value: f"HTTP/1.1 {one.value} {one.phrase}\r\n" for one in HTTPStatus}
_WITHOUT_LENGTH: Final = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})
TEXT: Final = "Content-Type: text/plain; charset=utf-8\r\n"
JSON: Final = "Content-Type: application/json\r\n"


class Request(msgspec.Struct):
    """`path`: without its query, and still percent-encoded. `fields`: by their names in lower case."""

    method: str
    path: str
    fields: dict[str, str]
    is_last: bool  # of its connection
    length: int
    body: bytes = b""


class FilePart(msgspec.Struct):
    """What is still to be sent of an open file. Whoever gets it closes it."""

    descriptor: int
    offset: int
    length: int


class Response(msgspec.Struct):
    """`fields`: whole lines, each with its CRLF. They never hold text of a client."""

    status: int
    body: bytes = b""
    fields: str = ""
    file: FilePart | None = None  # in place of `body`

    def head(self, date: str, *, is_last: bool) -> bytes:
        """All before the body."""
        length = len(self.body) if self.file is None else self.file.length
        sized = "" if self.status in _WITHOUT_LENGTH else f"Content-Length: {length}\r\n"
        ending = "Connection: close\r\n" if is_last else ""
        return f"{_STATUS_LINES[self.status]}Date: {date}\r\n{self.fields}{sized}{ending}\r\n".encode()


def refusal(status: int, reason: str, fields: str = "") -> Response:
    """One line for people."""
    return Response(status, f"{reason}\n".encode(), TEXT + fields)


class BadRequest(Exception):
    """What follows on this connection cannot be read."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status: Final = status


class RequestReader:
    """Bytes in, requests out."""

    def __init__(self, body_bytes_max: int) -> None:
        self._body_bytes_max: Final = body_bytes_max
        self._buffer: Final = bytearray()
        self._request: Request | None = None  # its body is not whole yet

    @property
    def is_empty(self) -> bool:
        """Whether no part of a request is here."""
        return self._request is None and not self._buffer

    @property
    def is_overrun(self) -> bool:
        """Whether more waits than the longest request."""
        return len(self._buffer) > HEAD_BYTES_MAX + self._body_bytes_max

    def add(self, data: bytes) -> None:
        """What has come."""
        self._buffer.extend(data)

    def next_request(self) -> Request | None:
        """None while it is not whole. Raises `BadRequest`."""
        request = self._request = self._request or self._read_head()
        if request is None or len(self._buffer) < request.length:
            return None
        if request.length:
            request.body = bytes(self._buffer[: request.length])
            del self._buffer[: request.length]
        self._request = None
        return request

    def _read_head(self) -> Request | None:
        end = self._buffer.find(b"\r\n\r\n", 0, HEAD_BYTES_MAX)
        if end < 0:
            if len(self._buffer) >= HEAD_BYTES_MAX:
                raise BadRequest(
                    431, f"found a header of more than {HEAD_BYTES_MAX:,} bytes, expected no more"
                )
            return None
        head = _HEAD.fullmatch(self._buffer[:end].decode("latin-1"))
        del self._buffer[: end + 4]
        if head is None:
            raise BadRequest(400, "found no request of HTTP/1.1, expected one")
        method, target, minor, lines = head.groups()
        fields: dict[str, str] = {}
        for line in lines.split("\r\n")[1:]:
            name, _, value = line.partition(":")
            name, value = name.lower(), value.strip(" \t")
            fields[name] = f"{fields[name]}, {value}" if name in fields else value
        is_last = minor == "0" or "close" in fields.get("connection", "").lower()
        return Request(method, target.partition("?")[0], fields, is_last, self._length(fields))

    def _length(self, fields: dict[str, str]) -> int:
        if "transfer-encoding" in fields:
            raise BadRequest(411, "found Transfer-Encoding, expected Content-Length")
        text = fields.get("content-length", "0")
        if not _LENGTH.fullmatch(text):
            raise BadRequest(400, "found a Content-Length that is not one number, expected one")
        if int(text) > self._body_bytes_max:
            raise BadRequest(413, f"found {int(text):,} bytes, expected at most {self._body_bytes_max:,}")
        return int(text)
