"""The Range header field of a request (RFC 9110 §14)."""

from __future__ import annotations

import re
from typing import Final

_RANGE: Final = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})", re.IGNORECASE)


def parse_range(field: str, size: int) -> range | None:
    """Return the requested ones of `size` bytes, or None to send all. A range outside them is empty.

    Multiple ranges also give None, because a server may ignore the Range header (RFC 9110 §14.2).
    """
    match = _RANGE.fullmatch(field)
    if match is None:
        return None
    first, last = match.groups()
    if not first:
        return range(max(0, size - int(last)), size) if last else None
    if last and int(last) < int(first):
        return None
    return range(int(first), min(size, int(last) + 1) if last else size)


def content_range(part: range, size: int) -> tuple[str, str]:
    """Return the Content-Range header field of a partial response."""
    return "Content-Range", f"bytes {part.start}-{part.stop - 1}/{size}"
