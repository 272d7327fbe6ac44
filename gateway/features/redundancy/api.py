"""The routes that show and move the active role."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, TypeVar

from gateway.api.ports import Ports
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.errors import GatewayError
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.role import Role
from gateway.features.redundancy.views import ActiveView, ForceRequest, PairControl, PairView, SwitchRequest

Body = TypeVar("Body", SwitchRequest, ForceRequest)


def _parse(request: Request, kind: type[Body]) -> Body:
    """Parse the JSON body or, on the control socket, the parameters."""
    return request.fields(kind) if request.listener is Listener.SOCKET else request.json(kind)


class _Handlers:
    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports

    def _duty(self) -> Duty:
        if (duty := self._ports.host(OutputGate).duty) is Duty.SINGLE:
            raise ApiError(
                404, "this gateway is not in a pair: it was started without a `redundancy` section"
            )
        return duty

    def _service(self) -> PairControl:
        self._duty()
        if (service := self._ports.service(PairControl)) is None:
            raise ApiError(503, "the service `redundancy` is not running: see `gateway status`")
        return service

    def status(self, _request: Request) -> Response:
        return json_response(self._service().status())

    def active(self, _request: Request) -> Response:
        duty = self._duty()
        return json_response(ActiveView(duty is Duty.ACTIVE, duty.value), 200 if duty is Duty.ACTIVE else 503)

    async def switch(self, request: Request) -> Response:
        service, to = self._service(), _parse(request, SwitchRequest).to
        async with self._audited(request, "switch-role", "the standby" if to is None else f"gateway {to}"):
            await service.switch_role(to, by=request.caller.issuer)
        return self.status(request)

    async def force(self, request: Request) -> Response:
        service = self._service()
        if not _parse(request, ForceRequest).partner_is_off:
            raise ApiError(400, "switch the partner off, and confirm that with partner_is_off: true")
        async with self._audited(request, "force-role", f"gateway {service.status().member}"):
            await service.force_role(by=request.caller.issuer)
        return self.status(request)

    async def sync(self, request: Request) -> Response:
        service = self._service()
        async with self._audited(request, "copy-configuration", "the partner"):
            await service.copy_configuration(by=request.caller.issuer)
        return self.status(request)

    @asynccontextmanager
    async def _audited(self, request: Request, action: str, target: str) -> AsyncIterator[None]:
        from gateway.api.management.parts import management  # a load balancer's requests do not need it

        audit, caller = management(self._ports).audit, request.caller
        await audit.change(caller, action, target)
        try:
            yield
        except GatewayError as error:
            await audit.record(caller.issuer, caller.peer, action, whom=target, why_not=str(error))
            raise ApiError(409, str(error)) from error


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes of `/redundancy`."""
    handlers = _Handlers(ports)
    return (
        Route(
            method="GET",
            path="/redundancy",
            role=Role.VIEWER,
            handle=handlers.status,
            summary="Get the roles and faults of the pair's gateways.",
            served=Listener.API | Listener.V1,
            gives=PairView,
        ),
        Route(
            method="GET",
            path="/redundancy/active",
            role=Role.VIEWER,
            handle=handlers.active,
            summary="Respond with 200 on the active gateway, and with 503 on the others.",
            served=Listener.V1,
            gives=ActiveView,
        ),
        Route(
            method="POST",
            path="/redundancy/switch",
            role=Role.ENGINEER,
            handle=handlers.switch,
            summary="Drain the active gateway, and move the role to the standby.",
            served=Listener.API | Listener.SOCKET,
            body=SwitchRequest,
            gives=PairView,
        ),
        Route(
            method="POST",
            path="/redundancy/force",
            role=Role.ADMINISTRATOR,
            handle=handlers.force,
            summary="Make this gateway active without a majority.",
            served=Listener.API | Listener.SOCKET,
            body=ForceRequest,
            gives=PairView,
        ),
        Route(
            method="POST",
            path="/redundancy/sync",
            role=Role.ADMINISTRATOR,
            handle=handlers.sync,
            summary="Replace the partner's configuration with this gateway's.",
            served=Listener.API | Listener.SOCKET,
            gives=PairView,
        ),
    )
