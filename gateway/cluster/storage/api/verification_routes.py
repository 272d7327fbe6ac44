"""The routes that verify that all sites hold the same keys and content. The storage service does the work."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.api.management.auth.access_log import AccessLog
from gateway.api.request import Request, Response
from gateway.api.route import Route
from gateway.cluster.storage.api.applications import AskStorage
from gateway.cluster.storage.api.verification import PATH, Verification, VerifyOptions
from gateway.core.role import Role


class VerificationRoutes:
    """The `/sites/verify` routes."""

    def __init__(self, forward: AskStorage, log: AccessLog) -> None:
        self._forward: Final = forward
        self._log: Final = log

    def routes(self) -> tuple[Route, ...]:
        """Return the routes."""
        return (
            Route(
                method="POST",
                path=PATH,
                role=Role.ENGINEER,
                handle=self._start,
                summary="Compare the keys and content of all sites, and optionally copy what is missing.",
                body=VerifyOptions,
                gives=Verification,
            ),
            Route(
                method="GET",
                path=PATH + "/{id}",
                role=Role.ENGINEER,
                handle=self._poll,
                summary="Get the result of a verification. Repeat the request while its verdict is "
                "`running`.",
                gives=Verification,
            ),
        )

    async def _start(self, request: Request) -> Response:
        options = request.json(VerifyOptions)
        if options.repair:
            await self._log.change(request.caller, "repair-sites", options.keys)
        return await self._forward("POST", PATH, msgspec.json.encode(options), request.caller.issuer)

    async def _poll(self, request: Request) -> Response:
        return await self._forward(
            "GET", PATH, msgspec.json.encode(request.variables["id"]), request.caller.issuer
        )
