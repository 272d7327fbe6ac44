"""AES key wrap and random bytes for Secure Authentication, injected into `wire/`, which has neither."""

from __future__ import annotations

from typing import Final

from cryptography.hazmat.primitives.keywrap import InvalidUnwrap, aes_key_unwrap, aes_key_wrap

from drivers.dnp3.wire.authentication import Cipher
from gateway.aio.environment import current_environment


def _unwrap(key: bytes, data: bytes) -> bytes:
    try:
        return aes_key_unwrap(key, data)
    except InvalidUnwrap:
        return b""


def _random_bytes(size: int) -> bytes:
    return current_environment().random_bytes(size)


CIPHER: Final = Cipher(aes_key_wrap, _unwrap, _random_bytes)
