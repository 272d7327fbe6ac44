"""Logging in at a provider: begun here, done there, and finished here."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.aio.threads import Worker
from gateway.api.management.access_log import AccessLog
from gateway.api.management.accounts import Accounts
from gateway.api.management.logins import Login, SessionView
from gateway.api.request import Answer, Caller, Refused, Request, answer
from gateway.api.route import ANYBODY, Route
from gateway.api.users.store import Account
from gateway.config.console import ConsoleOpenId
from gateway.core.clock import Clock

if TYPE_CHECKING:  # for sites that have a provider
    from gateway.api.management.openid import OpenId


class OpenIdBegun(msgspec.Struct, frozen=True, kw_only=True):
    """Where the browser goes, and what it keeps until it comes back."""

    address: str
    state: str


class OpenIdReturn(msgspec.Struct, frozen=True, kw_only=True):
    """What it brings."""

    code: str
    state: str
    agent: str = ""


class OpenIdRoutes:
    """`/openid/…`."""

    def __init__(
        self,
        accounts: Accounts,
        *,
        came_in: Callable[[Caller, Account, Login], Awaitable[Answer]],
        log: AccessLog,
        clock: Clock,
        worker: Worker,
    ) -> None:
        """`came_in(…)`: begins a session."""
        self._accounts: Final = accounts
        self._came_in: Final = came_in
        self._log: Final = log
        self._clock: Final = clock
        self._worker: Final = worker
        self._provider: OpenId | None = None

    def routes(self) -> tuple[Route, ...]:
        """Both steps."""
        return (
            Route(
                method="POST",
                path="/openid/begin",
                role=ANYBODY,
                handle=self._begin,
                summary="Begin to log in at the provider that the configuration names.",
                gives=OpenIdBegun,
            ),
            Route(
                method="POST",
                path="/openid/finish",
                role=ANYBODY,
                handle=self._finish,
                summary="Log in with what the provider gave to the browser.",
                body=OpenIdReturn,
                gives=SessionView,
            ),
        )

    def use(self, settings: ConsoleOpenId | None) -> None:
        """Another provider, or none. Logins that are under way begin anew."""
        if settings is None:
            self._provider = None
        elif self._provider is None or self._provider.settings != settings:
            from gateway.api.management.openid import OpenId

            self._provider = OpenId(settings, clock=self._clock)

    def close(self) -> None:
        """Give the thread back. Blocks."""
        self._worker.close()

    async def _begin(self, _request: Request) -> Answer:
        provider = self._there()
        from gateway.api.management.openid import OpenIdRefused

        try:
            address, state = await self._worker.run(provider.begin)
        except OpenIdRefused as refused:
            raise Refused(502, str(refused)) from refused
        return answer(OpenIdBegun(address=address, state=state))

    async def _finish(self, request: Request) -> Answer:
        provider, came = self._there(), request.json(OpenIdReturn)
        from gateway.api.management.openid import OpenIdRefused

        try:
            who = await self._worker.run(lambda: provider.finish(came.state, came.code))
        except OpenIdRefused as refused:
            await self._log.note("openid", request.caller.peer, "log-in", why_not=str(refused))
            raise Refused(403, str(refused)) from refused
        known = (await self._accounts.now()).get(who.name)
        if known is None or not known.is_external or known.role is not who.role:
            by = Caller(name=who.name, peer=request.caller.peer)
            store = self._accounts.store
            await self._accounts.change(by, "admit", who.name, lambda: store.admit(who.name, who.role))
        account = (await self._accounts.now())[who.name]
        return await self._came_in(
            request.caller, account, Login(name=who.name, password="", agent=came.agent)
        )

    def _there(self) -> OpenId:
        if self._provider is None:
            raise Refused(404, "the configuration names no provider: `console: {openid: …}`")
        return self._provider
