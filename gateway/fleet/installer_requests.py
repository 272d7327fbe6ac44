"""Handle the fleet installer's requests: restart the gateway, and send firmware updates to boards as
commands.
"""

from __future__ import annotations

import asyncio
import os
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl

import msgspec

from gateway.api.handlers import (
    not_served,
)
from gateway.api.ports import Configuration, Devices, Ports
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Fallback, Route
from gateway.config.site import Site
from gateway.core.command import Outcome
from gateway.core.firmware import FirmwareDriver, FirmwareLink, FirmwareState
from gateway.core.formatting import rfc3339
from gateway.core.quality import LEVEL_MASK
from gateway.core.role import Role
from gateway.fleet.update_api import (
    FIRMWARE_PATH,
    PATH,
    RESTART_PATH,
    LoadedConfiguration,
)
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.status.recent_logs import keep_recent_logs
from gateway.pipeline.translate.command import ParsedCommand

ISSUER: Final = "fleet"  # the issuer's name in the audit log


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes of `gateway.fleet.update_api`."""
    requests = InstallerRequests(ports)
    route = partial(Route, role=Role.ADMINISTRATOR, served=Listener.SOCKET, allows_head=False)
    return (
        route(
            method="POST", path="/updates/restart", handle=requests.restart, summary="Restart the gateway."
        ),
        route(
            method="GET",
            path="/updates/configuration",
            handle=lambda _: json_response(_loaded_configuration(ports.site())),
            summary="Return the files of the running configuration.",
            gives=LoadedConfiguration,
        ),
        route(
            method="GET",
            path="/updates/log",
            handle=lambda _: json_response(_log_lines()),
            summary="Return the log lines in memory, oldest first.",
            gives=list[str],
        ),
        route(
            method="GET",
            path="/updates/firmware",
            handle=requests.firmware,
            summary="Return the state of a board's firmware.",
            gives=FirmwareState,
        ),
        route(
            method="PUT",
            path="/updates/firmware",
            handle=requests.firmware,
            summary="Update the firmware of a board.",
            gives=FirmwareState,
        ),
        Fallback("/v1/updates", _explain),
    )


def _explain(request: Request) -> ApiError:
    if not request.path.startswith(PATH):
        return not_served(request)
    if request.listener is not Listener.SOCKET:
        return ApiError(403, "the installer must connect through the socket `control` in the state directory")
    return ApiError(404, f"expected POST of {RESTART_PATH}, or GET or PUT of {FIRMWARE_PATH}")


class InstallerRequests:
    """The handlers that restart the gateway and update boards."""

    def __init__(self, ports: Ports) -> None:
        self._links: Final = ports.host(Devices)
        self._read: Final = ports.read
        self._commands: Final = ports.host(CommandDispatcher)
        self._launch: Final = ports.supervisor.launch
        self._restart: Final = ports.host(Configuration).restart
        self._commanded: Final[set[str]] = set()  # devices whose command has no result yet
        self._rejections: Final[dict[str, str]] = {}  # by device: why the last command was rejected

    def restart(self, _request: Request) -> Response:
        """Restart after the response is sent."""
        asyncio.get_running_loop().call_soon(self._restart)
        return json_response({})

    def firmware(self, request: Request) -> Response:
        """Return the state of a board's firmware. With PUT, first start an update."""
        fields = dict(parse_qsl(request.query))
        device = fields.get("device", "")
        driver: object = self._links.driver_of(device)
        tag = self._firmware_tag(device)
        if not isinstance(driver, FirmwareDriver) or not tag:
            raise ApiError(
                404, f"found the device {device!r}, expected a board that supports firmware updates"
            )
        if request.method == "PUT" and device not in self._commanded:
            self._commanded.add(device)
            self._rejections.pop(device, None)
            self._launch("firmware", self._command(device, tag, fields.get("version", "")))
        return json_response(self._state(device, tag, driver.firmware_state()))

    def _firmware_tag(self, device: str) -> str:
        links = self._links.compiled_links()
        boards = (link for link in links if isinstance(link, FirmwareLink) and link.board_name == device)
        return next((link.firmware_tag for link in boards), "")

    def _state(self, device: str, tag: str, driver_state: FirmwareState) -> FirmwareState:
        # the driver reports the update's result, regardless of the command's outcome
        if driver_state.is_busy:
            self._rejections.pop(device, None)
        else:
            self._links.read_now(device)  # the tag may be in a slow scan class
        reading = self._read(device, tag)
        is_good = reading is not None and not reading.quality & LEVEL_MASK
        return msgspec.structs.replace(
            driver_state,
            version=str(reading.value) if reading is not None and is_good else "",
            is_busy=driver_state.is_busy or device in self._commanded,
            fault=self._rejections.get(device, driver_state.fault),
        )

    async def _command(self, device: str, tag: str, version: str) -> None:
        """Execute the firmware update as an ordinary command: it is audited, and rejected if the tag is
        inhibited.
        """
        command = ParsedCommand(
            device=device, tag=tag, value=version, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
        )
        try:
            result = await self._commands.execute(command, issuer=ISSUER)
            if result.outcome in {Outcome.REJECTED, Outcome.EXPIRED}:
                self._rejections[device] = result.reason
        finally:
            self._commanded.discard(device)


def _loaded_configuration(site: Site) -> LoadedConfiguration:
    config_dir = Path(os.path.normpath(site.directory.absolute()))
    digests = {
        Path(os.path.normpath(path.absolute())): digest for path, digest in site.sources.digests.items()
    }
    return LoadedConfiguration(
        main_file=_encodable(str(next(iter(digests)))),
        version=site.version,
        files={
            _encodable(str(path.relative_to(config_dir))): digest.hex()
            for path, digest in digests.items()
            if digest is not None and path.is_relative_to(config_dir)
        },
    )


def _log_lines() -> list[str]:
    return [
        _encodable(f"{rfc3339(line.time_ms * 1_000_000)} {line.level.upper():<7} {line.text}")
        for line in reversed(keep_recent_logs().after(0))
    ]


def _encodable(text: str) -> str:
    """Replace the surrogates of a file name that is not UTF-8."""
    return text.encode(errors="replace").decode()
