"""Routes that show which site leads which keys, and manage the writes that a former leader set aside."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.api.management.auth.access_log import AccessLog
from gateway.api.request import Request, Response
from gateway.api.route import Route
from gateway.cluster.storage.api.agreement import LeadsView, SetAsideChange, SetAsideOutcome
from gateway.cluster.storage.api.applications import AskStorage
from gateway.core.role import Role

LEADS: Final = "/sites/leads"
SET_ASIDE: Final = "/sites/set-aside"


class LeaderRoutes:
    """The `/sites/leads` and `/sites/set-aside` routes. The site's agent handles both."""

    def __init__(self, forward: AskStorage, log: AccessLog) -> None:
        self._forward: Final = forward
        self._log: Final = log

    def routes(self) -> tuple[Route, ...]:
        """Return the routes."""
        return (
            Route(
                method="GET",
                path=LEADS,
                role=Role.ENGINEER,
                handle=self._list,
                summary="List which site leads which keys, and the writes that are set aside at this site.",
                gives=LeadsView,
            ),
            Route(
                method="POST",
                path=SET_ASIDE,
                role=Role.ENGINEER,
                handle=self._resolve_set_aside,
                summary="Recover or dismiss the set-aside writes of one key, or of all keys.",
                body=SetAsideChange,
                gives=SetAsideOutcome,
            ),
        )

    async def _list(self, request: Request) -> Response:
        return await self._forward("GET", LEADS, b"", request.caller.issuer)

    async def _resolve_set_aside(self, request: Request) -> Response:
        change, caller = request.json(SetAsideChange), request.caller
        action, target = f"{change.do}-write", change.key or "all keys"
        await self._log.change(caller, action, target)
        response = await self._forward("POST", SET_ASIDE, msgspec.json.encode(change), caller.issuer)
        if response.code >= 400:
            await self._log.record(
                caller.issuer, caller.peer, action, whom=target, why_not=f"refused: {response.code}"
            )
        return response
