"""By which keys this process signs tokens, and how the others know them.

The secret key never leaves the memory of its process. The public one is in the store before the first token
is signed by it, and stays until the last one has ended.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Callable
from typing import Final

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from gateway.cluster.storage.applications.tokens import ALGORITHM, CLOCK_WRONG_S, LIFE_S
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import KEYS
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.core.jwt import base64url, decode_base64url

PREFIX: Final = KEYS + b"tokens/"
RENEW_AFTER_MS: Final = 12 * 3_600_000
SIGNS_FOR_MS: Final = 24 * 3_600_000  # a store without a majority has this long less that to come back
SETTLES_MS: Final = 10_000  # in which other members hear of a new key: the one before signs meanwhile
_OVERLAP_MS: Final = (LIFE_S + 2 * CLOCK_WRONG_S) * 1000
_CLEARED_MAX: Final = 100  # ended keys of others, at a time


class PublishedKey(msgspec.Struct, frozen=True):
    """A public key with which anybody can check tokens."""

    x: str  # base64url of 32 bytes (RFC 8037 §2)
    until_ms: int  # wall clock

    def public(self) -> Ed25519PublicKey:
        """Raises `ValueError`."""
        return Ed25519PublicKey.from_public_bytes(decode_base64url(self.x))


_KEY: Final = msgspec.json.Decoder(PublishedKey)


def decode_key(data: bytes) -> PublishedKey:
    """Raises one of `DECODE_ERRORS`."""
    return _KEY.decode(data)


class SigningKey(msgspec.Struct, frozen=True):
    """The one in use."""

    id: str
    key: Ed25519PrivateKey
    made_ms: int


class SigningKeys:
    """Makes another key in time. Ask once at the start, so that the first one is known everywhere soon."""

    def __init__(self, engine: Engine, clock: Clock, *, published: Callable[[bytes, bytes], None]) -> None:
        """`published(key, value)`: what the store has of a new one, which this process knows at once."""
        self._published: Final = published
        self._engine: Final = engine
        self._clock: Final = clock
        self._current: SigningKey | None = None
        self._next: SigningKey | None = None
        self._lock: Final = asyncio.Lock()

    async def current(self) -> SigningKey:
        """By which to sign now. Raises `GatewayError` where there is none, and none can be published."""
        async with self._lock:
            now_ms = self._clock.wall_ns() // 1_000_000
            if self._next is not None and _age_ms(self._next, now_ms) >= SETTLES_MS:
                self._current, self._next = self._next, None
            current = self._current
            if current is not None and _age_ms(current, now_ms) >= SIGNS_FOR_MS:
                current = None
            if current is None:
                self._current = current = self._next or await self._publish(now_ms)
                self._next = None
            elif self._next is None and _age_ms(current, now_ms) >= RENEW_AFTER_MS:
                with contextlib.suppress(GatewayError):  # there is time, and each token tries again
                    self._next = await self._publish(now_ms)
            return current

    async def _publish(self, now_ms: int) -> SigningKey:
        key, key_id = Ed25519PrivateKey.generate(), secrets.token_hex(8)
        public = PublishedKey(
            base64url(key.public_key().public_bytes_raw()), now_ms + SIGNS_FOR_MS + _OVERLAP_MS
        )
        put = Put(PREFIX + key_id.encode(), msgspec.json.encode(public))
        ended = await self._ended(now_ms)
        outcome = await self._engine.change(Transaction((), (put, *map(Delete, ended))))
        if outcome.error:
            raise GatewayError(outcome.error)
        self._published(put.key, put.value)
        return SigningKey(key_id, key, now_ms)

    async def _ended(self, now_ms: int) -> list[bytes]:
        found = await self._engine.look(PREFIX, end_of(PREFIX))
        return [held.key for held in found.held if _has_ended(held.value, now_ms)][:_CLEARED_MAX]


def _age_ms(key: SigningKey, now_ms: int) -> int:
    """After a clock was set back far, a key counts as ended: others may clear it away."""
    age_ms = now_ms - key.made_ms
    return age_ms if age_ms > -SETTLES_MS else SIGNS_FOR_MS


def _has_ended(data: bytes, now_ms: int) -> bool:
    try:
        return decode_key(data).until_ms < now_ms
    except DECODE_ERRORS:
        return True


def key_set(keys: dict[str, PublishedKey], now_ms: int) -> bytes:
    """As JSON Web Key Set (RFC 7517 §5, RFC 8037 §2)."""
    return msgspec.json.encode(
        {
            "keys": [
                {"kty": "OKP", "crv": "Ed25519", "alg": ALGORITHM, "use": "sig", "kid": key_id, "x": key.x}
                for key_id, key in sorted(keys.items())
                if key.until_ms > now_ms
            ]
        }
    )
