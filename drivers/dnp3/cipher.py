"""AES key wrap and random bytes for Secure Authentication, injected into `wire/`, which has neither."""

from __future__ import annotations

import secrets
from typing import Final

from cryptography.hazmat.primitives.keywrap import InvalidUnwrap, aes_key_unwrap, aes_key_wrap

from drivers.dnp3.wire.authentication import Cipher


def _unwrap(key: bytes, data: bytes) -> bytes:
    try:
        return aes_key_unwrap(key, data)
    except InvalidUnwrap:
        return b""


CIPHER: Final = Cipher(aes_key_wrap, _unwrap, secrets.token_bytes)
