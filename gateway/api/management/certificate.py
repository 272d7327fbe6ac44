"""Whether somebody may replace the console's certificate. The console has its key, and replaces it itself."""

from __future__ import annotations

from gateway.api.management.access_log import AccessLog
from gateway.api.request import Answer, Request
from gateway.api.route import Route
from gateway.core.role import Role


def certificate_routes(log: AccessLog) -> tuple[Route, ...]:
    """For consoles. `log`: the audit."""

    async def replace(request: Request) -> Answer:
        await log.change(request.caller, "replace-certificate", "by the site's own")
        return Answer(204, b"")

    async def go_back(request: Request) -> Answer:
        await log.change(request.caller, "replace-certificate", "by a self-made one")
        return Answer(204, b"")

    return (
        Route(
            method="PUT",
            path="/certificate",
            role=Role.ADMINISTRATOR,
            handle=replace,
            summary="Use the site's own certificate for the console.",
        ),
        Route(
            method="DELETE",
            path="/certificate",
            role=Role.ADMINISTRATOR,
            handle=go_back,
            summary="Go back to the certificate that the console makes for itself.",
        ),
    )
