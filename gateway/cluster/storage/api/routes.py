"""The `/applications` and `/sites` routes, which are forwarded to the storage service."""

from __future__ import annotations

from typing import Final, Protocol
from urllib.parse import parse_qs

import msgspec

from gateway.api.handlers import configured_service, not_served
from gateway.api.ports import Ports
from gateway.api.request import ApiError, Listener, ProblemDetails, Request, Response
from gateway.api.route import Fallback, Route
from gateway.cluster.storage.api.agreement import LeadsView, SetAsideChange, SetAsideOutcome
from gateway.cluster.storage.api.applications import ApplicationRoutes, ForwardedRoutes
from gateway.cluster.storage.api.verification import PATH, Verification, VerifyOptions
from gateway.core.role import Role

_ON_SOCKET: Final = {
    "/applications": ("GET", "POST"),
    "/applications/{rest*}": ("POST", "PATCH", "DELETE"),
    "/sites": ("GET",),
    "/sites/{rest*}": ("GET", "POST"),
}

AUTHORITY: Final = "/sites/authority"
LEADS: Final = "/sites/leads"
SET_ASIDE: Final = "/sites/set-aside"


class _Storage(Protocol):
    """The part of the `storage` service that these routes use."""

    async def forward_request(self, method: str, path: str, body: bytes, by: str) -> Response: ...


def console_routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes of `/api/v1`, which validate and audit a request before forwarding it."""
    from gateway.api.management.parts import management  # the control socket does not need it

    async def forward(method: str, path: str, body: bytes, by: str) -> Response:
        storage = configured_service(ports, "storage", _Storage, running_only=False)
        if storage is None:
            return ApiError(404, "this gateway's configuration has no `storage` section").to_response()
        return await storage.forward_request(method, path, body, by)

    audit = management(ports).audit
    return (*ApplicationRoutes(forward, audit).routes(), *SiteRoutes(forward, audit).routes())


def socket_routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes for `gateway app` and `gateway cluster`. The parameter `body` holds the JSON."""

    async def pass_on(request: Request) -> Response:
        storage = configured_service(ports, "storage", _Storage)
        if storage is None:
            raise not_served(request)
        body = parse_qs(request.query).get("body", [""])[-1].encode()
        path, by = request.path.removeprefix("/v1"), f"terminal:{request.caller.name}"
        response = await storage.forward_request(request.method, path, body, by)
        if response.code >= 300:
            raise ApiError(response.code, msgspec.json.decode(response.body, type=ProblemDetails).detail)
        return Response(200, response.body or b"{}")

    def explain(request: Request) -> ApiError:
        if configured_service(ports, "storage", _Storage) is None:
            return not_served(request)
        if request.listener is not Listener.SOCKET:
            return ApiError(403, "only available through the `control` socket in the state directory")
        return ApiError(404, f"no route for {request.method} {request.path.removeprefix('/v1'):.200}")

    return (
        *(
            Route(
                method=method,
                path=path,
                role=Role.ADMINISTRATOR,
                handle=pass_on,
                summary="Forward a request to the storage service.",
                served=Listener.SOCKET,
                allows_head=False,
            )
            for path, methods in _ON_SOCKET.items()
            for method in methods
        ),
        Fallback("/v1/applications", explain),
        Fallback("/v1/sites", explain),
    )


class SiteRoutes(ForwardedRoutes):
    """The routes that list the leading sites, manage set-aside writes and verify the sites' copies."""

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

    async def _list(self, request: Request) -> Response:
        return await self._forward("GET", LEADS, b"", request.caller.issuer)

    async def _resolve_set_aside(self, request: Request) -> Response:
        change = request.json(SetAsideChange)
        return await self._audit_and_forward(request, f"{change.do}-write", change.key or "all keys")

    async def _start(self, request: Request) -> Response:
        options = request.json(VerifyOptions)
        if options.repair:
            return await self._audit_and_forward(request, "repair-sites", options.keys)
        return await self._forward("POST", PATH, msgspec.json.encode(options), request.caller.issuer)

    async def _poll(self, request: Request) -> Response:
        return await self._forward(
            "GET", PATH, msgspec.json.encode(request.variables["id"]), request.caller.issuer
        )
