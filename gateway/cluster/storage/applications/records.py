"""What the store keeps of an application: everything but its secrets."""

from __future__ import annotations

import hashlib
import hmac
import secrets
from typing import Final

import msgspec

from gateway.cluster.storage.entries import APPLICATIONS

SECRET_PREFIX: Final = "gws_"  # noqa: S105 - by which people, and programs that look for secrets in texts, know one
SECRETS_MAX: Final = 4  # old ones that hold for a while beside the new one


class Secret(msgspec.Struct, frozen=True, omit_defaults=True):
    """One by which the application may ask for tokens."""

    digest: str  # SHA-256: a secret has 256 random bits, so nobody guesses it from that
    until_ms: int = 0  # wall clock; 0: as long as the application is there


class Limits(msgspec.Struct, frozen=True, omit_defaults=True):
    """0: as much as there is."""

    stored_bytes_max: int = 0  # in values and objects that it wrote
    keys_max: int = 0  # that it wrote
    calls_per_s: int = 0  # at one gateway
    bytes_per_s: int = 0  # as above, in both directions


class Application(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One program, or one kind of them."""

    id: str  # its name
    rights: tuple[str, ...] = ()
    secrets: tuple[Secret, ...] = ()  # none: revoked
    generation: int = 1  # tokens of another one do not hold
    limits: Limits = Limits()
    until_ms: int = 0  # 0: for good
    made_ms: int
    made_by: str

    @property
    def is_revoked(self) -> bool:
        """Whether it gets in until it has a new secret."""
        return not self.secrets

    def has_ended(self, now_ms: int) -> bool:
        """Whether its time is over."""
        return 0 < self.until_ms <= now_ms

    def has_secret(self, text: str, now_ms: int) -> bool:
        """Whether that is one of its secrets. Takes the same time for a wrong one."""
        digest = digest_of(text)
        is_found = False
        for secret in self.secrets:
            holds = secret.until_ms == 0 or secret.until_ms > now_ms
            is_found |= hmac.compare_digest(secret.digest, digest) and holds
        return is_found


def new_secret() -> str:
    """To be shown once."""
    return SECRET_PREFIX + secrets.token_urlsafe(32)


def digest_of(secret: str) -> str:
    """What is kept of it."""
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


def key_of(id_: str) -> bytes:
    """Where the record is."""
    return APPLICATIONS + id_.encode(errors="replace")


encode: Final = msgspec.json.Encoder().encode
_DECODER: Final = msgspec.json.Decoder(Application)


def decode(data: bytes) -> Application:
    """Raises one of `DECODE_ERRORS`."""
    return _DECODER.decode(data)
