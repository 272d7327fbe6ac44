"""`/restart`: shows whether a restart is pending, and restarts the gateway."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import msgspec

from gateway.api.management.auth.access_log import AccessLog
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.change.transaction import Transaction, TransactionConflictError
from gateway.core.role import Role
from gateway.core.tasks import Launch

_log = logging.getLogger("gateway.management")

RESTART_DELAY_S: Final = 0.3  # delay that lets the response reach the client


class RestartView(msgspec.Struct, frozen=True, kw_only=True):
    """The sections that have changed and take effect at the next start."""

    pending: tuple[str, ...]


class RestartRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of a restart request: an empty object."""


class RestartRoutes:
    """The routes of `/restart`."""

    def __init__(
        self,
        transaction: Transaction,
        *,
        pending: Callable[[], Sequence[str]],
        errors: Callable[[], Awaitable[Sequence[str]]],
        restart: Callable[[], None],
        launch: Launch,
        log: AccessLog,
    ) -> None:
        """`errors()` validates the configuration on disk."""
        self._transaction: Final = transaction
        self._pending: Final = pending
        self._errors: Final = errors
        self._restart: Final = restart
        self._launch: Final = launch
        self._log: Final = log

    def routes(self) -> tuple[Route, ...]:
        """Return both routes."""
        return (
            Route(
                method="GET",
                path="/restart",
                role=Role.VIEWER,
                handle=self._show,
                summary="Get the changed sections that need a restart.",
                gives=RestartView,
            ),
            Route(
                method="POST",
                path="/restart",
                role=Role.ENGINEER,
                handle=self._post,
                summary="Restart the gateway. 409: a change is pending confirmation. 422: the configuration "
                "has errors.",
                body=RestartRequest,
                gives=RestartView,
            ),
        )

    async def _show(self, _request: Request) -> Response:
        return json_response(RestartView(pending=tuple(self._pending())))

    async def _post(self, request: Request) -> Response:
        request.json(RestartRequest)  # a malformed request restarts nothing
        if errors := await self._errors():
            raise ApiError(422, f"cannot restart because the configuration has errors: {errors[0]}")
        try:
            self._transaction.require_idle()
        except TransactionConflictError as error:
            raise ApiError(409, str(error)) from error
        pending = tuple(self._pending())
        await self._log.change(request.caller, "restart", ", ".join(pending))
        self._launch("restart", self._restart_soon(request.caller.name))
        return json_response(RestartView(pending=pending), 202)

    async def _restart_soon(self, by: str) -> None:
        await asyncio.sleep(RESTART_DELAY_S)
        _log.warning("restarting on request", extra={"by": by})
        self._restart()
