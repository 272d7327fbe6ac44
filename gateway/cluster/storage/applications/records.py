"""The stored record of an application. Secrets are stored only as digests."""

from __future__ import annotations

import hashlib
import hmac
import secrets
from typing import Final

import msgspec

from gateway.cluster.storage.entries import APPLICATIONS

SECRET_PREFIX: Final = "gws_"  # noqa: S105 - lets users and secret scanners recognise one
SECRETS_MAX: Final = 4  # including old secrets that are still valid after a rotation


class Secret(msgspec.Struct, frozen=True, omit_defaults=True):
    """A secret with which an application can request tokens."""

    digest: str  # SHA-256, which suffices because a secret has 256 random bits
    until_ms: int = 0  # wall-clock expiry; 0 means never


class Limits(msgspec.Struct, frozen=True, omit_defaults=True):
    """The quotas and rate limits of an application. 0 means no limit."""

    stored_bytes_max: int = 0  # bytes in the values and objects that it wrote
    keys_max: int = 0  # keys that it wrote
    calls_per_s: int = 0  # per gateway
    bytes_per_s: int = 0  # per gateway, in both directions


class Application(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A client program, or a group of them, that may use the store."""

    id: str  # the application's name
    rights: tuple[str, ...] = ()
    secrets: tuple[Secret, ...] = ()  # empty if revoked
    generation: int = 1  # tokens of any other generation are invalid
    limits: Limits = Limits()
    until_ms: int = 0  # expiry; 0 means never
    made_ms: int
    made_by: str

    @property
    def is_revoked(self) -> bool:
        """Whether the application is locked out until it gets a new secret."""
        return not self.secrets

    def has_expired(self, now_ms: int) -> bool:
        """Return whether the application has expired."""
        return 0 < self.until_ms <= now_ms

    def has_secret(self, text: str, now_ms: int) -> bool:
        """Return whether `text` is one of the application's valid secrets.

        The comparison takes constant time.
        """
        digest = digest_of(text)
        is_found = False
        for secret in self.secrets:
            is_unexpired = secret.until_ms == 0 or secret.until_ms > now_ms
            is_found |= hmac.compare_digest(secret.digest, digest) and is_unexpired
        return is_found


def new_secret() -> str:
    """Generate a new secret, which is shown to the user only once."""
    return SECRET_PREFIX + secrets.token_urlsafe(32)


def digest_of(secret: str) -> str:
    """Return the SHA-256 digest under which `secret` is stored."""
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


def key_of(id_: str) -> bytes:
    """Return the store key of an application's record."""
    return APPLICATIONS + id_.encode(errors="replace")


encode: Final = msgspec.json.Encoder().encode
_DECODER: Final = msgspec.json.Decoder(Application)


def decode(data: bytes) -> Application:
    """Decode an application record. Raise one of `DECODE_ERRORS` if it is invalid."""
    return _DECODER.decode(data)
