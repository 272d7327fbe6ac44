"""Login and logout, and the routes for users' own sessions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Final, TypeVar

import msgspec

from gateway.aio.threads import Worker
from gateway.api.management.access_log import AccessLog
from gateway.api.management.accounts import Accounts, refused_for
from gateway.api.management.attempts import Attempts, Source
from gateway.api.management.sessions import Sessions
from gateway.api.request import Answer, Caller, Refused, Request, answer
from gateway.api.route import ANYBODY, Route
from gateway.api.users.first_code import FirstCode
from gateway.api.users.store import Account, Conflict, UsersError, plain_name
from gateway.core.clock import Clock
from gateway.core.role import Role

T = TypeVar("T")

PASSWORDS_MAX: Final = 20  # password checks that may be queued; each takes about 0.1 s
WRONG: Final = "invalid user name or password"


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
        code: FirstCode,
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
                handle=self._begin,
                summary="Create the first administrator, with the code that `gateway console code` prints.",
                body=FirstLogin,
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
                handle=self._use,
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

    async def _entry(self, _request: Request) -> Answer:
        accounts = (await self._accounts.now()).values()
        return answer(
            EntryView(
                has_administrator=await self._accounts.has_administrator(),
                has_users=any(account.has_password for account in accounts),
            )
        )

    # Logging in

    async def _log_in(self, request: Request) -> Answer:
        login = request.json(Login)
        name = plain_name(login.name)
        device = login.device if self._sessions.is_device_of(name, login.device) else ""
        source = Source(peer=request.caller.peer, account=f"user {name[:100]}", device=device)
        account = await self._judged(source, name, login.password, "log-in")
        return await self.came_in(request.caller, account, login)

    async def _begin(self, request: Request) -> Answer:
        login, caller = request.json(FirstLogin), request.caller
        if await self._accounts.has_administrator():
            raise Refused(
                409, "an administrator already exists: log in, or run sudo gateway user password NAME"
            )
        source = Source(peer=caller.peer, account="code")
        await self._may_try(source, login.name, "first-administrator")
        if not await self._passwords.run(lambda: self._code.is_right(login.code)):
            why_not = "the code is invalid or has expired. For a new one: sudo gateway console code"
            await self._log.note(login.name, caller.peer, "first-administrator", why_not=why_not)
            raise Refused(401, why_not, field="code")
        self.attempts.was_right(source)
        name = plain_name(login.name)
        by = Caller(name=name, peer=caller.peer)
        await self._accounts.change(by, "first-administrator", name, lambda: self._add_first(login))
        return await self.came_in(caller, (await self._accounts.now())[name], login)

    def _add_first(self, login: FirstLogin) -> None:
        """Create the first administrator.

        This runs in the thread for account changes, so only one of two concurrent requests succeeds.
        """
        if not self._code.is_right(login.code):
            raise Conflict("the code has just been used: log in")
        self._accounts.store.add(login.name, Role.ADMINISTRATOR, login.password)
        self._code.forget()

    async def came_in(self, caller: Caller, account: Account, login: Login) -> Answer:
        """Start a session for an authenticated user, and return the login response."""
        await self._log.note(f"user:{account.name}", caller.peer, "log-in")
        sessions = self._sessions
        if caller.session:  # end this browser's previous session, which may be locked
            sessions.end(caller.session)
        secret = sessions.begin(account.name, key=account.key, peer=caller.peer, agent=login.agent)
        self._save()
        view = SessionView(
            name=account.name,
            role=account.role.word,
            reads_documents=account.reads_documents,
            secret=secret,
            device=sessions.device_for(account.name),
        )
        return answer(view)

    async def _judged(self, source: Source, name: str, password: str, action: str) -> Account:
        """Verify a name and password and return the account.

        All failures give the same response after the same time.
        """
        await self._may_try(source, name, action)
        account = await self._compared(lambda: self._accounts.store.log_in(name, password))
        if account is None:
            await self._log.note(name, source.peer, action, why_not=WRONG)
            raise Refused(401, WRONG)
        self.attempts.was_right(source)
        return account

    async def _may_try(self, source: Source, by: str, action: str) -> None:
        if wait_s := self.attempts.begin(source, self._clock.monotonic_ns()):
            await self._log.note_wait(by, source.peer, action, wait_s)
            reason = f"too many failed attempts: retry in {wait_s} s"
            raise Refused(429, reason, headers=(("Retry-After", str(wait_s)),))

    async def _compared(self, work: Callable[[], T]) -> T:
        if self._waiting >= PASSWORDS_MAX:
            reason = f"too many concurrent logins (limit {PASSWORDS_MAX}): retry later"
            raise Refused(503, reason, headers=(("Retry-After", "2"),))
        self._waiting += 1
        try:
            return await self._passwords.run(work)
        except UsersError as error:
            raise refused_for(error) from error
        finally:
            self._waiting -= 1

    # The caller's own session

    async def _show(self, request: Request) -> Answer:
        caller = request.caller
        assert caller.role is not None  # the route requires a role
        return answer(
            SessionView(
                name=caller.name,
                role=caller.role.word,
                kind=caller.kind,
                reads_documents=caller.reads_documents,
            )
        )

    async def _use(self, request: Request) -> Answer:
        self._sessions.use(request.caller.session)
        return Answer(204, b"")

    async def _log_out(self, request: Request) -> Answer:
        caller = request.caller
        if not caller.session:
            raise Refused(409, "there is no session to log out of")
        await self._log.note(caller.issuer, caller.peer, "log-out")
        self._sessions.end(caller.session)
        self._save()
        return Answer(204, b"")

    async def _change_password(self, request: Request) -> Answer:
        caller, body = request.caller, request.json(NewPassword)
        if caller.kind in {"token", "display", "guest"}:
            raise Refused(409, "a token has no password")
        source = Source(
            peer=caller.peer,
            account=f"user {caller.name}",
            device=caller.session and f"session {caller.session}",
        )
        try:
            await self._judged(source, caller.name, body.old, "change-password")
        except Refused as error:
            if error.problem.status != 401:
                raise
            raise Refused(400, "the current password is incorrect", field="old") from None
        store = self._accounts.store
        await self._accounts.change(
            caller, "change-password", caller.name, lambda: store.set_password(caller.name, body.new)
        )
        session = self._sessions.named(caller.session)
        if session is not None:  # the user's other sessions end, because they have the old key
            session.key = (await self._accounts.now())[caller.name].key
        self._save()
        return Answer(204, b"")
