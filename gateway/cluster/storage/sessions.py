"""Application sessions, which distinguish a retried write from a new one.

Each application can use only its own.
"""

from __future__ import annotations

import hmac
import os
from typing import Final

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine, WriteIdentity
from gateway.cluster.storage.entries import KEYS
from gateway.cluster.storage.errors import invalid
from gateway.cluster.storage.generated.entry_pb2 import WriteIdentity as IdentityMessage
from gateway.cluster.wire.commands import Check, Put, Transaction

_KEY: Final = KEYS + b"sessions"  # the HMAC key, shared by all members
_KEY_BYTES: Final = 32
_PROOF_CHARACTERS: Final = 22
VERIFIED_MAX: Final = 10_000  # size of the cache of verified sessions


class Sessions:
    """Issues and verifies session IDs such as `1234-5f0c…`: the store's session number and an HMAC of its
    owner.
    """

    def __init__(self, engine: Engine, copy: StoreCopy) -> None:
        self._engine: Final = engine
        self._copy: Final = copy
        self._verified: Final[dict[tuple[str, str, bytes], int]] = {}  # by (session ID, application, secret)

    async def open(self, application: str) -> str:
        """Open a session for `application` and return its ID."""
        if self._copy.get(_KEY) is None:
            put = Put(_KEY, os.urandom(_KEY_BYTES))
            outcome = await self._engine.change(Transaction((Check(_KEY, revision=0),), (put,)))
            await self._copy.wait_for_revision(outcome.revision if outcome.count else 0)
            await self._copy.catch_up()
        number = await self._engine.open_session()
        return f"{number}-{self._proof(number, application)}"

    def _secret(self) -> bytes:
        key = self._copy.get(_KEY)
        return b"" if key is None else key.value

    def _proof(self, number: int, application: str) -> str:
        secret = self._secret()
        return hmac.digest(secret, f"{number}/{application}".encode(), "sha256").hex()[:_PROOF_CHARACTERS]

    async def identity(self, message: IdentityMessage, application: str) -> WriteIdentity:
        """Verify a request's identity and convert it for the engine.

        Raises `Failure` and the errors of `Engine.confirm`.
        """
        if not self._secret():  # another member may have just opened the site's first session
            await self._copy.catch_up()
        cache_key = message.session, application, self._secret()
        number = self._verified.get(cache_key)
        if number is None:
            number = self._verify_session_id(message.session, application)
            if len(self._verified) >= VERIFIED_MAX:
                del self._verified[next(iter(self._verified))]
            self._verified[cache_key] = number
        serial, acknowledged = message.serial, message.settled
        if serial < 1 or not 0 <= acknowledged < serial:
            actual = f"{serial}, settled up to {acknowledged}"
            raise invalid("identity.serial", actual, "a serial of 1 or more, with settled below serial")
        return WriteIdentity(number, serial, acknowledged)

    def _verify_session_id(self, session: str, application: str) -> int:
        number, _, proof = session.partition("-")
        is_number = number.isascii() and number.isdecimal() and len(number) < 20
        has_secret = bool(self._secret())  # without a secret, the proof could be forged
        if not (
            is_number
            and has_secret
            and hmac.compare_digest(proof.encode(), self._proof(int(number), application).encode())
        ):
            raise invalid(
                "identity.session", session, "a session that OpenSession issued to this application"
            )
        return int(number)
