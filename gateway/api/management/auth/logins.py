"""Login and logout, and the routes for users' own sessions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Final, TypeVar

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.auth.accounts import Accounts, api_error_for
from gateway.api.management.auth.attempts import Attempts, AttemptSource
from gateway.api.management.auth.sessions import Sessions
from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.api.route import ANYBODY, Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.api.users.setup_code import SetupCode
from gateway.api.users.store import Account, UserConflictError, UsersError, normalise_name
from gateway.core.clock import Clock
from gateway.core.role import Role

T = TypeVar("T")

PASSWORDS_MAX: Final = 20  # password checks that may be queued; each takes about 0.1 s
INVALID_CREDENTIALS: Final = "invalid user name or password"


class Login(msgspec.Struct, frozen=True, kw_only=True):
    """A login request."""

    name: Annotated[str, msgspec.Meta(max_length=200)]
    password: Annotated[str, msgspec.Meta(max_length=1000)]  # longer passwords take too long to hash
    agent: str = ""  # the browser's user agent
    device: str = ""  # device token from the last login in this browser


class FirstLogin(Login, frozen=True, kw_only=True):
    """A request to create the first administrator, with the code that `gateway console code` prints."""

    code: str


class NewPassword(msgspec.Struct, frozen=True, kw_only=True):
    """A request to change your own password."""

    old: Annotated[str, msgspec.Meta(max_length=1000)]
    new: str


class SessionView(msgspec.Struct, frozen=True, kw_only=True):
    """The current user. `secret` and `device` are only returned by a login."""

    name: str
    role: str
    kind: str = "session"  # token: a program; display: view only; guest: in the demo; proxy: named by a proxy
    reads_documents: bool = False  # may view document contents, which no role includes
    secret: str | msgspec.UnsetType = msgspec.UNSET
    device: str | msgspec.UnsetType = msgspec.UNSET


class EntryView(msgspec.Struct, frozen=True, kw_only=True):
    """The information that the login page needs."""

    has_administrator: bool  # false: the first administrator must be created with a code
    has_users: bool  # whether any user can log in with a password


class Logins:
    """The login routes. Passwords are verified one at a time in a dedicated thread."""

    def __init__(
        self,
        accounts: Accounts,
        sessions: Sessions,
        *,
        log: AccessLog,
        clock: Clock,
        code: SetupCode,
        save: Callable[[], None],
    ) -> None:
        """`save()` is called when the sessions have changed."""
        self._accounts: Final = accounts
        self._sessions: Final = sessions
        self._log: Final = log
        self._clock: Final = clock
        self._code: Final = code
        self._save: Final = save
        self._passwords: Final = Worker("password")
        self._waiting = 0
        self.attempts: Final = Attempts()

    def routes(self) -> tuple[Route, ...]:
        """Return the routes for logging in and for the caller's own session."""
        return (
            Route(
                method="GET",
                path="/entry",
                role=ANYBODY,
                handle=self._entry,
                summary="Get the information that the login page needs.",
                gives=EntryView,
            ),
            Route(
                method="POST",
                path="/first-administrator",
                role=ANYBODY,
                handle=self._create_first_administrator,
                summary="Create the first administrator, with the code that `gateway console code` prints.",
                body=FirstLogin,
                unknown_keys=UnknownKeys.REJECT,
                gives=SessionView,
            ),
            Route(
                method="POST",
                path="/session",
                role=ANYBODY,
                handle=self._log_in,
                summary="Log in. Ends the session that sends the request, if any.",
                body=Login,
                gives=SessionView,
            ),
            Route(
                method="GET",
                path="/session",
                role=Role.VIEWER,
                handle=self._show,
                summary="Get the current user.",
                gives=SessionView,
            ),
            Route(
                method="DELETE", path="/session", role=Role.VIEWER, handle=self._log_out, summary="Log out."
            ),
            Route(
                method="POST",
                path="/session/activity",
                role=Role.VIEWER,
                for_displays=True,
                handle=self._record_activity,
                summary="Report user activity, which postpones the session lock.",
            ),
            Route(
                method="POST",
                path="/session/password",
                role=Role.VIEWER,
                handle=self._change_password,
                summary="Change your password. Your other sessions are ended.",
                body=NewPassword,
            ),
        )

    def close(self) -> None:
        """Stop the password thread, so that no further logins are accepted."""
        self._passwords.close()

    async def _entry(self, _request: Request) -> Response:
        accounts = (await self._accounts.current()).values()
        return json_response(
            EntryView(
                has_administrator=await self._accounts.has_administrator(),
                has_users=any(account.has_password for account in accounts),
            )
        )

    # Logging in

    async def _log_in(self, request: Request) -> Response:
        login = request.json(Login)
        name = normalise_name(login.name)
        device = login.device if self._sessions.is_device_of(name, login.device) else ""
        source = AttemptSource(peer=request.caller.peer, account=f"user {name[:100]}", device=device)
        account = await self._authenticate(source, name, login.password, "log-in")
        return await self.start_session(request.caller, account, login)

    async def _create_first_administrator(self, request: Request) -> Response:
        login, caller = request.json(FirstLogin), request.caller
        if await self._accounts.has_administrator():
            raise ApiError(
                409, "an administrator already exists: log in, or run sudo gateway user password NAME"
            )
        source = AttemptSource(peer=caller.peer, account="code")
        await self._check_rate_limit(source, login.name, "first-administrator")
        if not await self._passwords.run(lambda: self._code.verify(login.code)):
            why_not = "the code is invalid or has expired. For a new one: sudo gateway console code"
            await self._log.record(
                login.name, caller.peer, "first-administrator", why_not=why_not, is_unknown_user=True
            )
            raise ApiError(401, why_not, field="code")
        self.attempts.record_success(source)
        name = normalise_name(login.name)
        by = Caller(name=name, peer=caller.peer)
        await self._accounts.change(by, "first-administrator", name, lambda: self._add_first(login))
        return await self.start_session(caller, (await self._accounts.current())[name], login)

    def _add_first(self, login: FirstLogin) -> None:
        """Create the first administrator.

        This runs in the thread for account changes, so only one of two concurrent requests succeeds.
        """
        if not self._code.verify(login.code):
            raise UserConflictError("the code has just been used: log in")
        self._accounts.store.add(login.name, Role.ADMINISTRATOR, login.password)
        self._code.delete()

    async def start_session(self, caller: Caller, account: Account, login: Login) -> Response:
        """Start a session for an authenticated user, and return the login response."""
        await self._log.record(f"user:{account.name}", caller.peer, "log-in")
        sessions = self._sessions
        if caller.session:  # end this browser's previous session, which may be locked
            sessions.end(caller.session)
        secret = sessions.create(account.name, key=account.key, peer=caller.peer, agent=login.agent)
        self._save()
        view = SessionView(
            name=account.name,
            role=account.role.word,
            reads_documents=account.reads_documents,
            secret=secret,
            device=sessions.device_token_for(account.name),
        )
        return json_response(view)

    async def _authenticate(self, source: AttemptSource, name: str, password: str, action: str) -> Account:
        """Verify a name and password and return the account.

        All failures give the same response after the same time.
        """
        await self._check_rate_limit(source, name, action)
        account = await self._run_password_check(lambda: self._accounts.store.log_in(name, password))
        if account is None:
            is_unknown = name not in await self._accounts.current()
            await self._log.record(
                name, source.peer, action, why_not=INVALID_CREDENTIALS, is_unknown_user=is_unknown
            )
            raise ApiError(401, INVALID_CREDENTIALS)
        self.attempts.record_success(source)
        return account

    async def _check_rate_limit(self, source: AttemptSource, by: str, action: str) -> None:
        if wait_s := self.attempts.register(source, self._clock.monotonic_ns()):
            is_unknown = by not in await self._accounts.current()
            await self._log.record_rate_limited(by, source.peer, action, wait_s, is_unknown_user=is_unknown)
            reason = f"too many failed attempts: retry in {wait_s} s"
            raise ApiError(429, reason, headers=(("Retry-After", str(wait_s)),))

    async def _run_password_check(self, work: Callable[[], T]) -> T:
        if self._waiting >= PASSWORDS_MAX:
            reason = f"too many concurrent logins (limit {PASSWORDS_MAX}): retry later"
            raise ApiError(503, reason, headers=(("Retry-After", "2"),))
        self._waiting += 1
        try:
            return await self._passwords.run(work)
        except UsersError as error:
            raise api_error_for(error) from error
        finally:
            self._waiting -= 1

    # The caller's own session

    async def _show(self, request: Request) -> Response:
        caller = request.caller
        assert caller.role is not None  # the route requires a role
        return json_response(
            SessionView(
                name=caller.name,
                role=caller.role.word,
                kind=caller.kind,
                reads_documents=caller.reads_documents,
            )
        )

    async def _record_activity(self, request: Request) -> Response:
        self._sessions.touch(request.caller.session)
        return Response(204, b"")

    async def _log_out(self, request: Request) -> Response:
        caller = request.caller
        if not caller.session:
            raise ApiError(409, "there is no session to log out of")
        await self._log.record(caller.issuer, caller.peer, "log-out")
        self._sessions.end(caller.session)
        self._save()
        return Response(204, b"")

    async def _change_password(self, request: Request) -> Response:
        caller, body = request.caller, request.json(NewPassword)
        if caller.kind in {"token", "display", "guest"}:
            raise ApiError(409, "a token has no password")
        source = AttemptSource(
            peer=caller.peer,
            account=f"user {caller.name}",
            device=caller.session and f"session {caller.session}",
        )
        try:
            await self._authenticate(source, caller.name, body.old, "change-password")
        except ApiError as error:
            if error.problem.status != 401:
                raise
            raise ApiError(400, "the current password is incorrect", field="old") from None
        store = self._accounts.store
        await self._accounts.change(
            caller, "change-password", caller.name, lambda: store.set_password(caller.name, body.new)
        )
        session = self._sessions.by_id(caller.session)
        if session is not None:  # the user's other sessions end, because they have the old key
            session.key = (await self._accounts.current())[caller.name].key
        self._save()
        return Response(204, b"")
