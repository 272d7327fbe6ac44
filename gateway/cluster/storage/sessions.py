"""Sessions of applications, by which a repeated write is told from a new one. Each can use its own only."""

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

_KEY: Final = KEYS + b"sessions"  # the same for all members
_KEY_BYTES: Final = 32
_PROOF_CHARACTERS: Final = 22
PROVEN_MAX: Final = 10_000  # sessions that are remembered once they are checked


class Sessions:
    """Texts such as `1234-5f0c…`: the number in the store, and proof of whose it is."""

    def __init__(self, engine: Engine, copy: StoreCopy) -> None:
        self._engine: Final = engine
        self._copy: Final = copy
        self._proven: Final[dict[tuple[str, str, bytes], int]] = {}  # by text, application and secret

    async def open(self, application: str) -> str:
        """A new one."""
        if self._copy.get(_KEY) is None:
            put = Put(_KEY, os.urandom(_KEY_BYTES))
            outcome = await self._engine.change(Transaction((Check(_KEY, revision=0),), (put,)))
            await self._copy.reach(outcome.revision if outcome.count else 0)
            await self._copy.catch_up()
        number = await self._engine.open_session()
        return f"{number}-{self._proof(number, application)}"

    def _secret(self) -> bytes:
        key = self._copy.get(_KEY)
        return b"" if key is None else key.value

    def _proof(self, number: int, application: str) -> str:
        secret = self._secret()
        return hmac.digest(secret, f"{number}/{application}".encode(), "sha256").hex()[:_PROOF_CHARACTERS]

    async def identity(self, given: IdentityMessage, application: str) -> WriteIdentity:
        """As an engine wants it. Raises `Failure`, and as `Engine.confirm`."""
        if not self._secret():  # another member may have opened the site's first session just now
            await self._copy.catch_up()
        who = given.session, application, self._secret()
        number = self._proven.get(who)
        if number is None:
            number = self._number_of(given.session, application)
            if len(self._proven) >= PROVEN_MAX:
                del self._proven[next(iter(self._proven))]
            self._proven[who] = number
        serial, settled = given.serial, given.settled
        if serial < 1 or not 0 <= settled < serial:
            found = f"{serial}, settled up to {settled}"
            raise invalid("identity.serial", found, "numbers that count up from 1, settled below serial")
        return WriteIdentity(number, serial, settled)

    def _number_of(self, session: str, application: str) -> int:
        number, _, proof = session.partition("-")
        is_number = number.isascii() and number.isdecimal() and len(number) < 20
        has_secret = bool(self._secret())  # without one anybody could make the proof
        if not (
            is_number
            and has_secret
            and hmac.compare_digest(proof.encode(), self._proof(int(number), application).encode())
        ):
            raise invalid("identity.session", session, "a session that OpenSession gave this application")
        return int(number)
