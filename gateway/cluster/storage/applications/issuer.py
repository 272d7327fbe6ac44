"""Issues access tokens to applications in exchange for their ID and secret."""

from __future__ import annotations

import logging
from typing import Final

import msgspec

from gateway.cluster.storage.applications.access_notes import AccessNotes
from gateway.cluster.storage.applications.directory import ApplicationState, Directory
from gateway.cluster.storage.applications.limits import Rate
from gateway.cluster.storage.applications.rate_limited_log import RateLimitedLog
from gateway.cluster.storage.applications.records import key_of
from gateway.cluster.storage.applications.scopes import InvalidScopeError, check_scope
from gateway.cluster.storage.applications.signing import SigningKeys, key_set
from gateway.cluster.storage.applications.tokens import TOKEN_LIFETIME_S, Claims, sign
from gateway.cluster.storage.engine import Engine
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

_LOOKUPS_PER_S: Final = 10  # store lookups for credentials that this process does not know yet
ID_CHARACTERS_MAX: Final = 64
INVALID_CREDENTIALS: Final = "invalid application ID or secret, or the application was revoked"


class IssuedToken(msgspec.Struct, frozen=True):
    """An access token, to be sent in the metadata of each call."""

    token: str
    expires_in_s: int


class InvalidCredentialsError(Exception):
    """An application's credentials are invalid. The exact reason is only logged."""


class TokenIssuer:
    """Issues access tokens, for both gRPC and HTTPS."""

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
        self._rejection_log: Final = RateLimitedLog(_log, "token request rejected", clock)
        self._login_log: Final = RateLimitedLog(_log, "application logged in", clock, level=logging.INFO)
        self._lookup_rate: Final = Rate(_LOOKUPS_PER_S)

    async def issue(self, id_: str, secret: str, peer: str, scope: str | None = None) -> IssuedToken:
        """Check the credentials and return a token, which allows only what `scope` names if there is one.

        Raise `InvalidCredentialsError` if they are invalid, and `GatewayError` if no token can be signed now.
        Also raises `InvalidScopeError`.
        """
        self._directory.check_loaded()
        application = self._authenticate(id_, secret)
        if application is None and 0 < len(id_) <= ID_CHARACTERS_MAX:  # it may have just been added
            await self._refresh_record(id_)
            application = self._authenticate(id_, secret)
        if application is None:
            name, why_not = id_[:ID_CHARACTERS_MAX], self._rejection_reason(id_)
            known_name = "" if self._directory.find(id_) is None else name
            self._rejection_log.log(why_not, application=name, peer=peer)
            self._notes.add("log-in", known_name, peer, name=name, why_not=why_not)
            raise InvalidCredentialsError(INVALID_CREDENTIALS)
        if scope is not None:
            try:
                check_scope(scope, application.rights)
            except InvalidScopeError as error:
                self._notes.add("log-in", id_, peer, why_not=str(error))
                raise
        self._keys.discard_withdrawn(self._directory.keys().__contains__)
        key = await self._keys.current()
        now_s, record = self._clock.wall_ns() // 1_000_000_000, application.record
        ends_s = min(now_s + TOKEN_LIFETIME_S, record.until_ms // 1000 or now_s + TOKEN_LIFETIME_S)
        self._login_log.log(record.id, peer=peer)
        self._notes.add("log-in", record.id, peer)
        claims = Claims(
            iss=self._audience,
            sub=record.id,
            aud=self._audience,
            iat=now_s,
            exp=ends_s,
            gen=record.generation,
            scope=scope,
        )
        return IssuedToken(sign(claims, key.key, key.id), ends_s - now_s)

    def key_set(self) -> bytes:
        """Return the JSON Web Key Set for verifying the tokens of every member."""
        return key_set(self._directory.keys(), self._clock.wall_ns() // 1_000_000)

    def _authenticate(self, id_: str, secret: str) -> ApplicationState | None:
        application, now_ms = self._directory.find(id_), self._clock.wall_ns() // 1_000_000
        if application is None or application.record.has_expired(now_ms):
            return None
        return application if application.record.has_secret(secret, now_ms) else None

    async def _refresh_record(self, id_: str) -> None:
        """Refresh an application's record from the store.

        Rate-limited, because unauthenticated clients can trigger it.
        """
        if self._lookup_rate.wait_s(self._clock.monotonic_ns()):
            return
        self._lookup_rate.spend(1)
        try:
            result = await self._engine.look(key_of(id_))
        except GatewayError:
            return
        for stored in result.held:
            self._directory.apply_change(stored.key, stored.value)

    def _rejection_reason(self, id_: str) -> str:
        application = self._directory.find(id_)
        if application is None:
            return "unknown application"
        if application.record.is_revoked:
            return "application was revoked"
        return (
            "application has expired"
            if application.record.has_expired(self._clock.wall_ns() // 1_000_000)
            else "wrong secret"
        )
