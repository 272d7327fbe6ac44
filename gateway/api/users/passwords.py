"""Password hashing with Argon2id. The scrypt hashes of earlier versions are still accepted.

Hashing and verifying block for 0.1 s or more, so call them in a worker thread.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import secrets
import threading
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cryptography.exceptions import InvalidKey
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from gateway.aio.environment import current_environment

MEMORY_KIB: Final = 19 * 1024  # OWASP's first choice for small machines: 19 MiB, 2 passes, 1 lane
PASSES: Final = 2
_SALT_BYTES: Final = 16
_HASH_BYTES: Final = 32
# process-wide, so that a flood of logins uses only 19 MiB and one core
_HASH_LOCK: Final = threading.Lock()


@contextmanager
def _hashing() -> Iterator[None]:
    with _HASH_LOCK:
        yield
        current_environment().trim_heap()  # from the second hash on, glibc would keep the 19 MiB


def hash_password(password: str) -> str:
    """Hash a password and return the result as a PHC string."""
    with _hashing():
        return _argon2id(secrets.token_bytes(_SALT_BYTES)).derive_phc_encoded(_normalise(password))


def verify_password(password: str, stored_hash: str) -> bool:
    """Return whether `password` matches the stored hash. An empty hash fails, but takes the same time."""
    with _hashing():
        if stored_hash.startswith("scrypt$"):
            return _verify_scrypt(password, stored_hash)
        if not stored_hash:
            _argon2id(bytes(_SALT_BYTES)).derive(_normalise(password))
            return False
        try:
            Argon2id.verify_phc_encoded(_normalise(password), stored_hash)
        except InvalidKey:
            return False
        return True


def needs_rehash(stored_hash: str) -> bool:
    """Return whether a hash uses an old algorithm or old parameters and should be replaced at login."""
    return not stored_hash.startswith(f"$argon2id$v=19$m={MEMORY_KIB},t={PASSES},p=1$")


def _argon2id(salt: bytes) -> Argon2id:
    return Argon2id(salt=salt, length=_HASH_BYTES, iterations=PASSES, lanes=1, memory_cost=MEMORY_KIB)


def _normalise(password: str) -> bytes:
    """Encode a password in Unicode form NFC, so that it does not matter how accents were typed."""
    return unicodedata.normalize("NFC", password).encode(errors="replace")


def _verify_scrypt(password: str, stored_hash: str) -> bool:
    """Verify a password against a legacy hash of the form `scrypt$cost$salt$hash`."""
    _, cost, salt, digest = stored_hash.split("$")
    computed = hashlib.scrypt(
        _normalise(password), salt=base64.b64decode(salt), n=int(cost), r=8, p=1, maxmem=64 << 20
    )
    return hmac.compare_digest(computed, base64.b64decode(digest))
