"""The routes `/fleet` and `/updates`.

Requests are audited and forwarded to the fleet server or this gateway's agent.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Final, TypeAlias

import msgspec

from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.parts import management
from gateway.api.ports import Ports
from gateway.api.request import ApiError, Request, Response
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.fleet.agent.views import AgentView
from gateway.fleet.diagnostics import FileContent, FileKind, FileView
from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import LocalRequest, NotRunningError, send_request
from gateway.fleet.locations import Locations
from gateway.fleet.server.token_views import EnrolmentTokenView, NewEnrolmentToken
from gateway.fleet.server.views import AuditLine, FleetView, GatewayFilter

ShortText: TypeAlias = Annotated[str, msgspec.Meta(max_length=500)]


class FleetReason(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The reason for an action. It is recorded in the audit log and shown with the roll-out."""

    why: ShortText = ""


class Resumption(FleetReason, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request to resume a roll-out. With `retry`, gateways that failed or drifted try again."""

    retry: bool = False


class Admission(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request to admit a gateway. `code` is the code that `gateway fleet pair` shows on the new gateway.

    `name` overrides the name that the gateway requests. `replace` accepts different keys for an existing
    name.
    """

    code: ShortText
    group: ShortText
    name: ShortText = ""
    replace: bool = False


class FileOrder(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The kind of file that the gateway's agent is to upload."""

    kind: FileKind


class StickImport(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request to import updates. `folder` is the folder of one of the `sticks` in `GET /updates`."""

    folder: ShortText


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the fleet's routes under `/api/v1`."""
    return FleetRoutes(Locations.from_state_dir(ports.state), management(ports).audit).routes()


class FleetRoutes:
    """The fleet's API routes.

    Responses are passed through unparsed, so a large fleet adds no load to the gateway.
    """

    def __init__(self, locations: Locations, log: AccessLog) -> None:
        self._log: Final = log
        self._server: Final = _Process(
            socket=locations.server_socket,
            settings=locations.server_settings,
            name="the fleet server",
            not_configured="this gateway is not a fleet server: its configuration has no `fleet: server:`",
        )
        self._agent: Final = _Process(
            socket=locations.agent_socket,
            settings=locations.settings,
            name="the fleet agent",
            not_configured="this gateway is not in a fleet: its configuration has no `fleet` section",
        )

    def routes(self) -> tuple[Route, ...]:
        """Return the fleet server's routes, followed by the agent's."""
        rollout = "/fleet/rollouts/{number}"
        return (
            Route(
                method="GET",
                path="/fleet",
                role=Role.VIEWER,
                handle=self._fleet,
                summary="Show what each gateway runs and the progress of each roll-out.",
                query=GatewayFilter,
                gives=FleetView,
            ),
            Route(
                method="GET",
                path="/fleet/audit",
                role=Role.ENGINEER,
                handle=lambda request: self._server.forward(request, "audit"),
                summary="List the users' actions on the fleet and the fleet server's decisions, "
                "oldest first.",
                gives=tuple[AuditLine, ...],
            ),
            Route(
                method="POST",
                path=f"{rollout}/stop",
                role=Role.OPERATOR,
                handle=lambda request: self._control_rollout(request, "stop", FleetReason),
                summary="Stop a roll-out. No more gateways start, and those in progress finish their update.",
                body=FleetReason,
            ),
            Route(
                method="POST",
                path=f"{rollout}/resume",
                role=Role.ENGINEER,
                handle=lambda request: self._control_rollout(request, "resume", Resumption),
                summary="Resume a stopped roll-out. Its failure count is reset.",
                body=Resumption,
            ),
            Route(
                method="POST",
                path=f"{rollout}/return",
                role=Role.ENGINEER,
                handle=lambda request: self._control_rollout(request, "return", FleetReason),
                summary="Roll the gateways of a roll-out back to their previous version.",
                body=FleetReason,
            ),
            Route(
                method="POST",
                path="/fleet/gateways",
                role=Role.ADMINISTRATOR,
                handle=self._admit,
                summary="Admit the gateway that shows this code.",
                body=Admission,
            ),
            Route(
                method="POST",
                path="/fleet/gateways/{name}/shut-out",
                role=Role.ADMINISTRATOR,
                handle=lambda request: self._control_gateway(request, "shut-out"),
                summary="Revoke a lost gateway's access. It can rejoin only by pairing again.",
                body=FleetReason,
            ),
            Route(
                method="POST",
                path="/fleet/gateways/{name}/acknowledge",
                role=Role.OPERATOR,
                handle=lambda request: self._control_gateway(request, "acknowledge"),
                summary="Acknowledge that updates have replaced changes on site at a gateway.",
                body=FleetReason,
            ),
            Route(
                method="GET",
                path="/fleet/tokens",
                role=Role.ADMINISTRATOR,
                handle=lambda request: self._server.forward(request, "tokens"),
                summary="List the enrolment tokens, without their secrets.",
                gives=tuple[EnrolmentTokenView, ...],
            ),
            Route(
                method="POST",
                path="/fleet/tokens",
                role=Role.ADMINISTRATOR,
                handle=self._create_token,
                summary="Create a token with which gateways pair unattended. It is returned only once.",
                body=NewEnrolmentToken,
                gives=EnrolmentTokenView,
            ),
            Route(
                method="DELETE",
                path="/fleet/tokens/{id}",
                role=Role.ADMINISTRATOR,
                handle=self._revoke_token,
                summary="Revoke an enrolment token. Gateways that have paired with it stay.",
            ),
            Route(
                method="POST",
                path="/fleet/gateways/{name}/files",
                role=Role.ADMINISTRATOR,
                handle=self._request_file,
                summary="Request a gateway's log or support file. It arrives after its next report.",
                body=FileOrder,
                gives=FileView,
            ),
            Route(
                method="GET",
                path="/fleet/files",
                role=Role.ADMINISTRATOR,
                handle=lambda request: self._server.forward(request, "files"),
                summary="List the requested logs and support files, newest first.",
                gives=tuple[FileView, ...],
            ),
            Route(
                method="GET",
                path="/fleet/files/{id}",
                role=Role.ADMINISTRATOR,
                handle=self._download,
                summary="Download a log or support file that has arrived.",
            ),
            Route(
                method="GET",
                path="/updates",
                role=Role.VIEWER,
                handle=lambda request: self._agent.forward(request, "status"),
                summary="Show what this gateway runs and which updates are pending.",
                gives=AgentView,
            ),
            Route(
                method="POST",
                path="/updates/check",
                role=Role.OPERATOR,
                handle=lambda request: self._change(request, self._agent, "ask-now", "", {}),
                summary="Check for updates now.",
            ),
            Route(
                method="POST",
                path="/updates/acknowledge",
                role=Role.OPERATOR,
                handle=lambda request: self._change(request, self._agent, "acknowledge", "", {}),
                summary="Acknowledge that updates have replaced changes on site at this gateway.",
            ),
            Route(
                method="POST",
                path="/updates/import",
                role=Role.ENGINEER,
                handle=self._import,
                summary="Verify and install the updates on a connected USB stick.",
                body=StickImport,
            ),
            Route(
                method="POST",
                path="/updates/{number}/install",
                role=Role.ENGINEER,
                handle=self._install,
                summary="Install a roll-out now, without waiting for this gateway's turn. Its windows "
                "still apply. A stopped roll-out is rejected.",
            ),
        )

    async def _fleet(self, request: Request) -> Response:
        gateway_filter = request.fields(GatewayFilter)
        arguments = {
            "find": gateway_filter.find,
            "attention": str(gateway_filter.attention),
            "limit": str(gateway_filter.limit),
        }
        return await self._server.forward(request, "status", arguments)

    async def _control_rollout(self, request: Request, action: str, body: type[FleetReason]) -> Response:
        parsed, number = request.json(body), request.variables["number"]
        retry = "yes" if isinstance(parsed, Resumption) and parsed.retry else "no"
        arguments = {"rollout": number, "why": parsed.why, "retry": retry}
        return await self._change(request, self._server, action, f"roll-out {number}", arguments)

    async def _admit(self, request: Request) -> Response:
        admission = request.json(Admission)
        replace = "yes" if admission.replace else "no"
        arguments = {
            "code": admission.code,
            "group": admission.group.strip(),
            "name": admission.name,
            "replace": replace,
        }
        return await self._change(request, self._server, "admit", f"group {admission.group}", arguments)

    async def _create_token(self, request: Request) -> Response:
        new = request.json(NewEnrolmentToken)
        arguments = {field: str(value) for field, value in msgspec.structs.asdict(new).items()}
        created = await self._audit_and_forward(
            request, self._server, "token-create", f"group {new.group}", arguments
        )
        return Response(201, created.body)

    async def _revoke_token(self, request: Request) -> Response:
        identifier = request.variables["id"]
        about = f"token {identifier[:20]}"  # never a whole token that was passed by mistake
        return await self._change(request, self._server, "token-revoke", about, {"id": identifier})

    async def _request_file(self, request: Request) -> Response:
        name, kind = request.variables["name"], request.json(FileOrder).kind
        arguments = {"gateway": name, "kind": kind}
        return await self._audit_and_forward(
            request, self._server, "request-file", f"{kind} of {name}", arguments
        )

    async def _download(self, request: Request) -> Response:
        key = request.variables["id"]
        response = await self._audit_and_forward(
            request, self._server, "download", f"file {key}", {"id": key}
        )
        file = msgspec.json.decode(response.body, type=FileContent)
        headers = (("Content-Disposition", f'attachment; filename="{file.file_name}"'),)
        return Response(200, file.data, "application/octet-stream", headers)

    async def _control_gateway(self, request: Request, action: str) -> Response:
        name = request.variables["name"]
        arguments = {"gateway": name, "why": request.json(FleetReason).why}
        return await self._change(request, self._server, action, name, arguments)

    async def _import(self, request: Request) -> Response:
        """Import updates from a connected USB stick.

        API users cannot make the agent read an arbitrary folder.
        """
        folder = request.json(StickImport).folder
        view = msgspec.json.decode((await self._agent.forward(request, "status")).body, type=AgentView)
        if folder not in {stick.folder for stick in view.sticks}:
            raise ApiError(404, f"folder: found {folder!r}, expected the directory of a connected USB stick")
        return await self._change(request, self._agent, "import", folder, {"folder": folder})

    async def _install(self, request: Request) -> Response:
        number = request.variables["number"]
        return await self._change(
            request,
            self._agent,
            "install",
            f"roll-out {number}",
            {"rollout": number, "unless_stopped": "yes"},
        )

    async def _change(
        self, request: Request, process: _Process, action: str, target: str, arguments: Mapping[str, str]
    ) -> Response:
        await self._audit_and_forward(request, process, action, target, arguments)
        return Response(204, b"")

    async def _audit_and_forward(
        self, request: Request, process: _Process, action: str, target: str, arguments: Mapping[str, str]
    ) -> Response:
        caller, audit_action = request.caller, f"fleet-{action}"
        await self._log.change(caller, audit_action, target)
        if request.if_match:
            arguments = {**arguments, "if_match": request.if_match}
        try:
            return await process.forward(request, action, arguments)
        except ApiError as error:
            await self._log.record(caller.issuer, caller.peer, audit_action, whom=target, why_not=str(error))
            raise


class _Process(msgspec.Struct, frozen=True, kw_only=True):
    """The connection details of the fleet server's or the agent's process."""

    socket: Path
    settings: Path  # this file exists if the process is configured
    name: str
    not_configured: str

    async def forward(
        self, request: Request, action: str, arguments: Mapping[str, str] | None = None
    ) -> Response:
        """Forward a request to the process and return its response. Raises `ApiError`."""
        forwarded = LocalRequest(action=action, by=request.caller.issuer, arguments=dict(arguments or {}))
        try:
            return Response(200, bytes(await send_request(self.socket, forwarded, msgspec.Raw)))
        except NotRunningError as error:
            if not self.settings.exists():
                raise ApiError(404, self.not_configured) from None
            raise ApiError(503, f"{self.name} does not respond: {error}") from None
        except FleetError as error:
            raise ApiError(409, str(error)) from None
