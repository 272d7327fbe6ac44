"""Decompresses the bodies of responses and webhook requests."""

from __future__ import annotations

import zlib
from collections.abc import Mapping
from typing import Final

from gateway.kit.messages.payloads import PayloadError
from gateway.kit.messages.selection import TooLargeError

_ANY_HEADER_WINDOW_BITS: Final = 47  # gzip or zlib


def decompress(body: bytes, headers: Mapping[str, str], bytes_max: int) -> bytes:
    """Undo a body's Content-Encoding (RFC 9110, 8.4). Raises `PayloadError`."""
    coding = headers.get("content-encoding", "identity").lower()
    if coding not in {"gzip", "x-gzip", "deflate"}:
        return body  # some devices send a character set here; an unknown compression fails to decode
    stream = zlib.decompressobj(_ANY_HEADER_WINDOW_BITS)
    try:
        data = stream.decompress(body, bytes_max + 1)
    except zlib.error:
        data = b""
    if len(data) > bytes_max:
        raise TooLargeError(f"found a longer body, expected at most {bytes_max} bytes (`max_message`)")
    if not stream.eof or stream.unused_data:
        raise PayloadError(f"found a damaged body, expected one complete {coding} stream")
    return data
