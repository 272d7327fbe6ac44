"""Page tokens for lists. A token stays valid across concurrent writes, but only for the same key range."""

from __future__ import annotations

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from binascii import Error
from typing import Final

from gateway.cluster.storage.errors import invalid

_CHECK_BYTES: Final = 4


def token_for(key: bytes, first: bytes, end: bytes) -> str:
    """Return the token for the page that starts at `key` in the range from `first` up to `end`."""
    return urlsafe_b64encode(_check(key, first, end) + key).decode()


def next_key(token: str, first: bytes, end: bytes) -> bytes:
    """Return the key in `token`. Raise `Failure` if the token is invalid or belongs to another range."""
    try:
        data = urlsafe_b64decode(token.encode())
    except (Error, ValueError):
        data = b""
    check, key = data[:_CHECK_BYTES], data[_CHECK_BYTES:]
    if not first <= key < end or check != _check(key, first, end):
        raise invalid("page_token", token, "the `next_page_token` of the previous page, with the same range")
    return key


def _check(key: bytes, first: bytes, end: bytes) -> bytes:
    return zlib.crc32(b"\0\0".join((key, first, end))).to_bytes(_CHECK_BYTES, "big")
