"""The routes that start and finish a login at an OpenID provider."""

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

if TYPE_CHECKING:  # imported only for sites that have a provider
    from gateway.api.management.openid import OpenId


class OpenIdBegun(msgspec.Struct, frozen=True, kw_only=True):
    """The URL to redirect the browser to, and the state that it keeps until it returns."""

    address: str
    state: str


class OpenIdReturn(msgspec.Struct, frozen=True, kw_only=True):
    """The code and state with which the browser returns from the provider."""

    code: str
    state: str
    agent: str = ""


class OpenIdRoutes:
    """The routes under `/openid`."""

    def __init__(
        self,
        accounts: Accounts,
        *,
        came_in: Callable[[Caller, Account, Login], Awaitable[Answer]],
        log: AccessLog,
        clock: Clock,
        worker: Worker,
    ) -> None:
        """`came_in(…)` starts a session for the authenticated user."""
        self._accounts: Final = accounts
        self._came_in: Final = came_in
        self._log: Final = log
        self._clock: Final = clock
        self._worker: Final = worker
        self._provider: OpenId | None = None

    def routes(self) -> tuple[Route, ...]:
        """Return the routes that start and finish a login."""
        return (
            Route(
                method="POST",
                path="/openid/begin",
                role=ANYBODY,
                handle=self._begin,
                summary="Start a login at the configured provider.",
                gives=OpenIdBegun,
            ),
            Route(
                method="POST",
                path="/openid/finish",
                role=ANYBODY,
                handle=self._finish,
                summary="Finish the login with the code that the provider gave to the browser.",
                body=OpenIdReturn,
                gives=SessionView,
            ),
        )

    def use(self, settings: ConsoleOpenId | None) -> None:
        """Set or remove the provider. If it changes, logins in progress must start again."""
        if settings is None:
            self._provider = None
        elif self._provider is None or self._provider.settings != settings:
            from gateway.api.management.openid import OpenId

            self._provider = OpenId(settings, clock=self._clock)

    def close(self) -> None:
        """Stop the worker thread. Blocks."""
        self._worker.close()

    async def _begin(self, _request: Request) -> Answer:
        provider = self._there()
        from gateway.api.management.openid import OpenIdRefused

        try:
            address, state = await self._worker.run(provider.begin)
        except OpenIdRefused as error:
            raise Refused(502, str(error)) from error
        return answer(OpenIdBegun(address=address, state=state))

    async def _finish(self, request: Request) -> Answer:
        provider, body = self._there(), request.json(OpenIdReturn)
        from gateway.api.management.openid import OpenIdRefused

        try:
            identity = await self._worker.run(lambda: provider.finish(body.state, body.code))
        except OpenIdRefused as error:
            await self._log.note("openid", request.caller.peer, "log-in", why_not=str(error))
            raise Refused(403, str(error)) from error
        existing = (await self._accounts.now()).get(identity.name)
        if existing is None or not existing.is_external or existing.role is not identity.role:
            by = Caller(name=identity.name, peer=request.caller.peer)
            store = self._accounts.store
            await self._accounts.change(
                by, "admit", identity.name, lambda: store.admit(identity.name, identity.role)
            )
        account = (await self._accounts.now())[identity.name]
        return await self._came_in(
            request.caller, account, Login(name=identity.name, password="", agent=body.agent)
        )

    def _there(self) -> OpenId:
        if self._provider is None:
            raise Refused(404, "no OpenID provider is configured: `console: {openid: …}`")
        return self._provider
