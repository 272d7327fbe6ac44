"""Logging in and out, and what people do with their own session."""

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

PASSWORDS_MAX: Final = 20  # that wait to be compared: each takes a tenth of a second
WRONG: Final = "the name or the password is wrong"


class Login(msgspec.Struct, frozen=True, kw_only=True):
    """Who wants to log in."""

    name: Annotated[str, msgspec.Meta(max_length=200)]
    password: Annotated[str, msgspec.Meta(max_length=1000)]  # a longer one takes long to compare
    agent: str = ""  # what the browser calls itself
    device: str = ""  # as the last login in this browser gave it


class FirstLogin(Login, frozen=True, kw_only=True):
    """The first administrator, with the code that `gateway console code` prints."""

    code: str


class NewPassword(msgspec.Struct, frozen=True, kw_only=True):
    """One's own."""

    old: Annotated[str, msgspec.Meta(max_length=1000)]
    new: str


class SessionView(msgspec.Struct, frozen=True, kw_only=True):
    """Who is logged in here. `secret` and `device` come with the login only."""

    name: str
    role: str
    kind: str = "session"  # token: a program; display: only looks; guest: of the demo; proxy: names a user
    reads_documents: bool = False  # may look at the content of documents, which no role includes
    secret: str | msgspec.UnsetType = msgspec.UNSET
    device: str | msgspec.UnsetType = msgspec.UNSET


class EntryView(msgspec.Struct, frozen=True, kw_only=True):
    """What people need to know before they log in."""

    has_administrator: bool  # false: the first one needs a code
    has_users: bool  # who can log in


class Logins:
    """Passwords are compared on a thread of their own, one after the other."""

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
        """`save()`: sessions have changed."""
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
        """Of one's own session."""
        return (
            Route(
                method="GET",
                path="/entry",
                role=ANYBODY,
                handle=self._entry,
                summary="What people need to know before they log in.",
                gives=EntryView,
            ),
            Route(
                method="POST",
                path="/first-administrator",
                role=ANYBODY,
                handle=self._begin,
                summary="Make the first administrator, with the code that `gateway console code` prints.",
                body=FirstLogin,
                gives=SessionView,
            ),
            Route(
                method="POST",
                path="/session",
                role=ANYBODY,
                handle=self._log_in,
                summary="Log in. Ends the session with which it is asked.",
                body=Login,
                gives=SessionView,
            ),
            Route(
                method="GET",
                path="/session",
                role=Role.VIEWER,
                handle=self._show,
                summary="Who is logged in here.",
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
                summary="Its user is there: it is not locked for now.",
            ),
            Route(
                method="POST",
                path="/session/password",
                role=Role.VIEWER,
                handle=self._change_password,
                summary="Change your password. Your other sessions end.",
                body=NewPassword,
            ),
        )

    def close(self) -> None:
        """Nobody logs in any more."""
        self._passwords.close()

    async def _entry(self, _request: Request) -> Answer:
        accounts = (await self._accounts.now()).values()
        return answer(
            EntryView(
                has_administrator=await self._accounts.has_administrator(),
                has_users=any(one.has_password for one in accounts),
            )
        )

    # In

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
            raise Refused(409, "there is an administrator: log in, or sudo gateway user password NAME")
        source = Source(peer=caller.peer, account="code")
        await self._may_try(source, login.name, "first-administrator")
        if not await self._passwords.run(lambda: self._code.is_right(login.code)):
            why_not = "the code is wrong, or has expired. A new one: sudo gateway console code"
            await self._log.note(login.name, caller.peer, "first-administrator", why_not=why_not)
            raise Refused(401, why_not, field="code")
        self.attempts.was_right(source)
        name = plain_name(login.name)
        by = Caller(name=name, peer=caller.peer)
        await self._accounts.change(by, "first-administrator", name, lambda: self._add_first(login))
        return await self.came_in(caller, (await self._accounts.now())[name], login)

    def _add_first(self, login: FirstLogin) -> None:
        """On the thread of all changes: of two who come at once with the code, one is the first."""
        if not self._code.is_right(login.code):
            raise Conflict("the code was used a moment ago: log in")
        self._accounts.store.add(login.name, Role.ADMINISTRATOR, login.password)
        self._code.forget()

    async def came_in(self, caller: Caller, account: Account, login: Login) -> Answer:
        """Begin a session of somebody who has shown who he is."""
        await self._log.note(f"user:{account.name}", caller.peer, "log-in")
        sessions = self._sessions
        if caller.session:  # the one before in this browser, which may be locked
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

    async def _judged(self, source: Source, name: str, password: str, did: str) -> Account:
        """Whose name and password it is. The same answer, after the same time, for any that are wrong."""
        await self._may_try(source, name, did)
        account = await self._compared(lambda: self._accounts.store.log_in(name, password))
        if account is None:
            await self._log.note(name, source.peer, did, why_not=WRONG)
            raise Refused(401, WRONG)
        self.attempts.was_right(source)
        return account

    async def _may_try(self, source: Source, by: str, did: str) -> None:
        if wait_s := self.attempts.begin(source, self._clock.monotonic_ns()):
            await self._log.note_wait(by, source.peer, did, wait_s)
            reason = f"too many wrong ones: wait {wait_s} s, then try again"
            raise Refused(429, reason, headers=(("Retry-After", str(wait_s)),))

    async def _compared(self, work: Callable[[], T]) -> T:
        if self._waiting >= PASSWORDS_MAX:
            reason = f"{PASSWORDS_MAX} people are logging in at this moment: try again"
            raise Refused(503, reason, headers=(("Retry-After", "2"),))
        self._waiting += 1
        try:
            return await self._passwords.run(work)
        except UsersError as error:
            raise refused_for(error) from error
        finally:
            self._waiting -= 1

    # One's own session

    async def _show(self, request: Request) -> Answer:
        caller = request.caller
        assert caller.role is not None  # the table of rights says so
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
            raise Refused(409, "there is no session here that could end")
        await self._log.note(caller.issuer, caller.peer, "log-out")
        self._sessions.end(caller.session)
        self._save()
        return Answer(204, b"")

    async def _change_password(self, request: Request) -> Answer:
        caller, asked = request.caller, request.json(NewPassword)
        if caller.kind in {"token", "display", "guest"}:
            raise Refused(409, "a token has no password")
        source = Source(
            peer=caller.peer,
            account=f"user {caller.name}",
            device=caller.session and f"session {caller.session}",
        )
        try:
            await self._judged(source, caller.name, asked.old, "change-password")
        except Refused as refused:
            if refused.problem.status != 401:
                raise
            raise Refused(400, "the old password is wrong", field="old") from None
        store = self._accounts.store
        await self._accounts.change(
            caller, "change-password", caller.name, lambda: store.set_password(caller.name, asked.new)
        )
        session = self._sessions.named(caller.session)
        if session is not None:  # the others end, as they have the old key
            session.key = (await self._accounts.now())[caller.name].key
        self._save()
        return Answer(204, b"")
