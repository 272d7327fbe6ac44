"""Authenticates requests by session, by token, or by a user name from a trusted proxy."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path
from typing import Final

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.auth.accounts import Accounts
from gateway.api.management.auth.attempts import AttemptSource, rate_limit_key
from gateway.api.management.auth.logins import Logins
from gateway.api.management.auth.openid_routes import OpenIdRoutes
from gateway.api.management.auth.session_routes import SessionRoutes
from gateway.api.management.auth.sessions import Sessions
from gateway.api.management.auth.token_revocation import revoke_feature_tokens
from gateway.api.management.auth.token_routes import TokenRoutes
from gateway.api.management.auth.tokens import PREFIX, Token, Tokens
from gateway.api.management.auth.user_routes import UserRoutes
from gateway.api.request import ApiError, Caller
from gateway.api.route import Route
from gateway.api.users.setup_code import SetupCode
from gateway.api.users.store import UserStore, normalise_name
from gateway.config.keys.console import ConsoleSection
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.audit.access import AccessAudit
from gateway.disk.filesystem import FileSystem

_log = logging.getLogger("gateway.management")


class Access:
    """Manages users, sessions and tokens, and provides the routes that change them."""

    def __init__(self, state: Path, *, clock: Clock, filesystem: FileSystem) -> None:
        self._state: Final = state
        self._clock: Final = clock
        self._worker: Final = Worker("access")  # for file I/O; password hashing has its own thread
        self._audit: Final = AccessAudit(filesystem, state / "audit")
        self.log: Final = AccessLog(self._audit, clock=clock, worker=self._worker)
        self._accounts: Final = Accounts(UserStore(state), worker=self._worker, log=self.log)
        self._sessions: Final = Sessions(clock, state)
        self._tokens: Final = Tokens(clock, state)
        self._usage_error = ""  # why the last uses of tokens are not saved
        self._is_retrying = False
        self._is_loaded = False
        self._loading: Final = asyncio.Lock()
        self._logins: Final = Logins(
            self._accounts,
            self._sessions,
            log=self.log,
            clock=clock,
            code=SetupCode(state),
            save=self._save_sessions,
        )

        self._openid: Final = OpenIdRoutes(
            self._accounts,
            start_session=self._logins.start_session,
            log=self.log,
            clock=clock,
            worker=Worker("openid"),
        )

    def routes(self) -> tuple[Route, ...]:
        """Return the routes for login, users, sessions and tokens."""
        log, clock = self.log, self._clock
        return (
            *self._logins.routes(),
            *self._openid.routes(),
            *UserRoutes(self._accounts, self._sessions, self._tokens, self._revoke_tokens).routes(),
            *SessionRoutes(self._sessions, log=log, clock=clock, save=self._save_sessions).routes(),
            *TokenRoutes(self._tokens, log=log, clock=clock, worker=self._worker).routes(),
        )

    def configure(self, section: ConsoleSection) -> None:
        """Apply the session timeouts and OpenID settings of the `console` section."""
        self._sessions.lock_ns, self._sessions.lifetime_ns = section.lock_ns, section.session_ns
        self._openid.configure(section.openid)

    async def caller(self, credential: str, peer: str) -> Caller:
        """Return the caller that a session or token credential identifies, or an anonymous one.

        Raises `ApiError` if the account data cannot be read, or after too many invalid tokens.
        """
        await self._load()
        if not credential:
            return Caller(peer=peer)
        if credential.startswith(PREFIX):
            return await self._token_caller(credential, peer)
        session = self._sessions.find(credential)
        if session is None:
            return Caller(peer=peer)
        account = (await self._accounts.current()).get(session.user)
        # external users have no password to unlock with
        is_expired = session.is_locked and account is not None and account.is_external
        # the user was removed or has a new password
        if account is None or account.key != session.key or is_expired:
            self._sessions.end(session.id)
            self._save_sessions()
            return Caller(peer=peer)
        if self._sessions.is_save_due:
            self._save_sessions()
        role = None if session.is_locked else account.role
        return Caller(
            name=account.name,
            role=role,
            peer=peer,
            session=session.id,
            is_locked=session.is_locked,
            reads_documents=account.reads_documents,
        )

    async def user(self, name: str, peer: str) -> Caller:
        """Return the caller for a user name that a trusted proxy supplies."""
        await self._load()
        account = (await self._accounts.current()).get(normalise_name(name))
        if account is None:
            return Caller(peer=peer)
        return Caller(
            name=account.name,
            role=account.role,
            peer=peer,
            kind="proxy",
            reads_documents=account.reads_documents,
        )

    def warnings(self) -> tuple[str, ...]:
        """Return a health warning while the last uses of tokens cannot be saved."""
        error = self._usage_error
        return (f"{error}; until it is saved, a restart forgets the last uses of tokens",) if error else ()

    def each_second(self) -> None:
        """Retry a failed save. A `StateFile` could restore a token that `gateway user` has revoked."""
        if self._usage_error and not self._is_retrying:
            self._is_retrying = True
            self._worker.submit(
                self._save_token_usage, done=lambda _: None, failed=lambda error: _log.error("%s", error)
            )

    def close(self) -> None:
        """Stop accepting logins and save the sessions and token usage. Blocks."""
        self._logins.close()
        self._openid.close()
        self._worker.close()
        if self._is_loaded:
            self._sessions.write(self._sessions.serialize())
            self._save_token_usage()
        self._audit.close()

    async def _token_caller(self, credential: str, peer: str) -> Caller:
        match = self._tokens.find(credential)
        role = None if match is None else await self._effective_role(match[1])
        if match is None or role is None:
            await self._reject_token(peer)
            return Caller(peer=peer)
        name, token = match
        self._tokens.record_use(token, peer)
        if self._tokens.is_save_due:
            await self._worker.run(self._save_token_usage)
        kind = "token"
        if token.opens_pages:
            kind = "guest" if token.is_guest else "display"
        return Caller(
            name=name,
            role=role,
            peer=peer,
            kind=kind,
            reads_documents=token.reads_documents,
        )

    async def _effective_role(self, token: Token) -> Role | None:
        """Return a token's role, limited to its owner's current role, which an OpenID provider can also
        lower.
        """
        role = Role.of(token.role)
        if token.owner is None and role is Role.VIEWER:
            return role
        accounts = await self._accounts.current()
        if token.owner is not None and token.owner not in accounts:
            return None
        return min(
            [role, *(accounts[name].role for name in self._tokens.creators(token) if name in accounts)]
        )

    async def _revoke_tokens(self, caller: Caller, user: str, role: Role | None) -> None:
        try:
            revoked = await self._worker.run(lambda: self._tokens.revoke(user, role))
        except StorageError as error:
            raise ApiError(
                503, f"{user} was changed, but revoking the user's tokens failed: {error}"
            ) from error
        for name in revoked:
            await self.log.record(caller.issuer, caller.peer, "remove-token", whom=name)
        for warning in await revoke_feature_tokens(self._state, user, role, revoked, by=caller.issuer):
            _log.warning("cannot revoke enrolment tokens", extra={"reason": warning})
            await self.log.record(caller.issuer, caller.peer, "remove-token", whom=user, why_not=warning)

    async def _reject_token(self, peer: str) -> None:
        """Audit and rate-limit an invalid token. Valid tokens are never delayed by invalid ones."""
        source = AttemptSource(peer=peer, account="token", device=f"token {rate_limit_key(peer)}")
        if wait_s := self._logins.attempts.register(source, self._clock.monotonic_ns()):
            await self.log.record_rate_limited("token", peer, "use-token", wait_s)
            headers = (("Retry-After", str(wait_s)),)
            raise ApiError(429, f"too many invalid tokens: retry in {wait_s} s", headers=headers)
        await self.log.record("token", peer, "use-token", why_not="the token is unknown or has expired")

    async def _load(self) -> None:
        """Load the sessions and tokens on the first request, and reload the tokens after `gateway user` has
        changed them.
        """

        def load() -> None:
            if not self._is_loaded:
                self._sessions.load()
            self._tokens.load()

        async with self._loading:
            if self._is_loaded and not self._tokens.is_stale:
                return
            try:
                await self._worker.run(load)
            except StorageError as error:
                raise ApiError(503, str(error)) from error
            self._is_loaded = True

    def _save_sessions(self) -> None:
        data = self._sessions.serialize()
        self._worker.submit(
            lambda: self._sessions.write(data),
            done=lambda _: None,
            failed=lambda error: _log.error("%s", error),
        )

    def _save_token_usage(self) -> None:
        try:
            self._tokens.save()
        except StorageError as error:
            if not self._usage_error:
                _log.warning("cannot save the last-used times of tokens", extra={"fault": str(error)})
            self._usage_error = str(error)
        else:
            self._usage_error = ""
        finally:
            self._is_retrying = False
