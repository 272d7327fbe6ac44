"""Gives an application a token for its id and secret."""

from __future__ import annotations

import logging
from typing import Final

import msgspec

from gateway.cluster.storage.applications.access_notes import AccessNotes
from gateway.cluster.storage.applications.directory import Directory, KnownApplication
from gateway.cluster.storage.applications.limits import Rate
from gateway.cluster.storage.applications.rare_log import RareLog
from gateway.cluster.storage.applications.records import key_of
from gateway.cluster.storage.applications.signing import SigningKeys, key_set
from gateway.cluster.storage.applications.tokens import LIFE_S, Claims, sign
from gateway.cluster.storage.engine import Engine
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

_LOOKS_PER_S: Final = 10  # at the store, for what this process has not heard of yet
ID_CHARACTERS_MAX: Final = 64
WRONG: Final = "no application has this id and secret, or it was revoked"


class IssuedToken(msgspec.Struct, frozen=True):
    """For the metadata of each call."""

    token: str
    expires_in_s: int


class WrongSecret(Exception):
    """Nobody gets a token for this. Why is in the log alone."""


class TokenIssuer:
    """The same for gRPC and HTTPS."""

    def __init__(
        self,
        directory: Directory,
        keys: SigningKeys,
        engine: Engine,
        clock: Clock,
        *,
        audience: str,
        notes: AccessNotes | None = None,
    ) -> None:
        self._notes: Final = notes or AccessNotes(clock)
        self._directory: Final = directory
        self._keys: Final = keys
        self._engine: Final = engine
        self._clock: Final = clock
        self._audience: Final = audience
        self._refusals: Final = RareLog(_log, "an application gets no token", clock)
        self._entries: Final = RareLog(_log, "an application logs in", clock, level=logging.INFO)
        self._looks: Final = Rate(_LOOKS_PER_S)

    async def issue(self, id_: str, secret: str, peer: str) -> IssuedToken:
        """Raises `WrongSecret`, and `GatewayError` where no token can be made now."""
        self._directory.check_loaded()
        application = self._admitted(id_, secret)
        if application is None and 0 < len(id_) <= ID_CHARACTERS_MAX:  # perhaps it was added just now
            await self._look_again(id_)
            application = self._admitted(id_, secret)
        if application is None:
            name, why_not = id_[:ID_CHARACTERS_MAX], self._why_not(id_)
            known = "" if self._directory.find(id_) is None else name
            self._refusals.tell(why_not, application=name, peer=peer)
            self._notes.add("log-in", known, peer, name=name, why_not=why_not)
            raise WrongSecret(WRONG)
        key = await self._keys.current()
        now_s, record = self._clock.wall_ns() // 1_000_000_000, application.record
        ends_s = min(now_s + LIFE_S, record.until_ms // 1000 or now_s + LIFE_S)
        self._entries.tell(record.id, peer=peer)
        self._notes.add("log-in", record.id, peer)
        claims = Claims(
            iss=self._audience,
            sub=record.id,
            aud=self._audience,
            iat=now_s,
            exp=ends_s,
            gen=record.generation,
        )
        return IssuedToken(sign(claims, key.key, key.id), ends_s - now_s)

    def key_set(self) -> bytes:
        """JSON, by which anybody can check the tokens of every member."""
        return key_set(self._directory.keys(), self._clock.wall_ns() // 1_000_000)

    def _admitted(self, id_: str, secret: str) -> KnownApplication | None:
        application, now_ms = self._directory.find(id_), self._clock.wall_ns() // 1_000_000
        if application is None or application.record.has_ended(now_ms):
            return None
        return application if application.record.has_secret(secret, now_ms) else None

    async def _look_again(self, id_: str) -> None:
        """Whether the store has heard of it before us. Not often: strangers can ask for that."""
        if self._looks.wait_s(self._clock.monotonic_ns()):
            return
        self._looks.spend(1)
        try:
            found = await self._engine.look(key_of(id_))
        except GatewayError:
            return
        for held in found.held:
            self._directory.take(held.key, held.value)

    def _why_not(self, id_: str) -> str:
        application = self._directory.find(id_)
        if application is None:
            return "there is no such application"
        if application.record.is_revoked:
            return "it was revoked"
        return (
            "its time is over"
            if application.record.has_ended(self._clock.wall_ns() // 1_000_000)
            else "its secret is wrong"
        )
