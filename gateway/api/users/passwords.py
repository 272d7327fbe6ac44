"""Passwords as they are kept: Argon2id; those that an earlier gateway kept with scrypt go on working.

Every function blocks for a tenth of a second and more: for a thread.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import secrets
import threading
import unicodedata
from typing import Final

from cryptography.exceptions import InvalidKey
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

MEMORY_KIB: Final = 19 * 1024  # OWASP's first choice for small machines: 19 MiB, 2 passes, 1 lane
PASSES: Final = 2
_SALT_BYTES: Final = 16
_HASH_BYTES: Final = 32
_ONE_AT_A_TIME: Final = threading.Lock()  # whoever asks: a flood of logins takes 19 MiB, and one core


def hashed(password: str) -> str:
    """What is kept of a password, in the format of the PHC string."""
    with _ONE_AT_A_TIME:
        return _argon2id(secrets.token_bytes(_SALT_BYTES)).derive_phc_encoded(_plain(password))


def is_password(password: str, kept: str) -> bool:
    """Whether it is the one that was kept. With nothing kept it is none, after the same time."""
    with _ONE_AT_A_TIME:
        if kept.startswith("scrypt$"):
            return _is_scrypt(password, kept)
        if not kept:
            _argon2id(bytes(_SALT_BYTES)).derive(_plain(password))
            return False
        try:
            Argon2id.verify_phc_encoded(_plain(password), kept)
        except InvalidKey:
            return False
        return True


def is_outdated(kept: str) -> bool:
    """Whether it should be kept anew, now that somebody knows the password."""
    return not kept.startswith(f"$argon2id$v=19$m={MEMORY_KIB},t={PASSES},p=1$")


def _argon2id(salt: bytes) -> Argon2id:
    return Argon2id(salt=salt, length=_HASH_BYTES, iterations=PASSES, lanes=1, memory_cost=MEMORY_KIB)


def _plain(password: str) -> bytes:
    """However a keyboard puts its accents together."""
    return unicodedata.normalize("NFC", password).encode(errors="replace")


def _is_scrypt(password: str, kept: str) -> bool:
    """`scrypt$cost$salt$hash`."""
    _, cost, salt, digest = kept.split("$")
    found = hashlib.scrypt(
        _plain(password), salt=base64.b64decode(salt), n=int(cost), r=8, p=1, maxmem=64 << 20
    )
    return hmac.compare_digest(found, base64.b64decode(digest))
