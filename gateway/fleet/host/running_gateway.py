"""The installer's interface to the gateway process, through the control socket and systemd."""

from __future__ import annotations

import logging
import os
import signal
import socket
import subprocess
import time
from collections.abc import Sequence
from http import HTTPStatus
from typing import Final, TypeVar
from urllib.parse import urlencode

import msgspec

from gateway.aio.control_socket import SOCKET, peer_credentials
from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.aio.transport.exchange import Exchange
from gateway.api.request import ErrorBody
from gateway.change.snapshot import SNAPSHOT_PATH, GatewaySnapshot, Probing
from gateway.core.contracts.firmware import FirmwareOrder, FirmwareState
from gateway.disk.gateway_user import GatewayUser
from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import LocalRequest
from gateway.fleet.locations import Locations
from gateway.fleet.update_api import CANCEL_PATH, FIRMWARE_PATH, GO_AHEAD_PATH, RESTART_PATH
from gateway.terminal.http_client import RESPONSE_BYTES_MAX, SocketConnection

_log = logging.getLogger("gateway.fleet")

RESTART_SERVICE: Final = ("systemctl", "restart", "--no-block", "edge-gateway.service")
RESPONSE_TIMEOUT_S: Final = 10.0
COMMAND_TIMEOUT_S: Final = 60.0
SYSTEMD_TRIES: Final = 5  # during boot, systemd may drop the connection from `systemctl`
RETRY_DELAY_S: Final = 2.0

T = TypeVar("T")


class GatewayRequestError(FleetError):
    """The gateway is not running, does not respond, or returned an error."""


class RouteNotFoundError(GatewayRequestError):
    """The gateway responded with 404, for example because it has no such board."""


class RunningGateway:
    """A client for the running gateway. Requests raise `GatewayRequestError` if they fail."""

    def __init__(self, locations: Locations, user: GatewayUser, restart_command: Sequence[str] = ()) -> None:
        """Create the client. `restart_command` is for a gateway that a supervisor other than systemd runs."""
        self._socket: Final = locations.state / SOCKET
        self._agent_socket: Final = locations.agent_socket
        self.restart_command: Final = restart_command or (RESTART_SERVICE if locations.is_installed else ())
        self._user: Final = user
        self._pid = 0  # the process that sent the last response

    def snapshot(self, probing: Probing = Probing.NONE) -> GatewaySnapshot:
        """Return a snapshot of the gateway."""
        snapshot = self._request("GET", f"{SNAPSHOT_PATH}?probe={probing}", GatewaySnapshot)
        return msgspec.structs.replace(snapshot, pid=self._pid)  # the pid that the kernel reports

    def agent_pid(self) -> int | None:
        """Return the process id of the local agent, or None if it does not respond."""
        with socket.socket(socket.AF_UNIX) as agent:
            agent.settimeout(RESPONSE_TIMEOUT_S)
            try:
                with self._user.acting():
                    agent.connect(str(self._agent_socket))
                agent.sendall(msgspec.json.encode(LocalRequest(action="status")) + b"\n")
                with Exchange(timeout_s=RESPONSE_TIMEOUT_S, bytes_max=RESPONSE_BYTES_MAX).reader(
                    agent
                ) as reader:
                    response = reader.readline()
            except OSError:
                return None
            return peer_credentials(agent)[0] if response else None

    def firmware(self, device: str) -> FirmwareState:
        """Return a board's firmware version and update progress."""
        return self._request("GET", f"{FIRMWARE_PATH}?{urlencode({'device': device})}", FirmwareState)

    def order_firmware(self, device: str, order: FirmwareOrder) -> None:
        """Start a firmware update and return immediately. Use `firmware` to poll its progress."""
        fields = {"device": device, "version": order.version, "order": order.id, "hash": order.image_hash}
        query = urlencode({**fields, "watch": order.watch_s, "rollback": int(order.is_rollback)})
        self._request("PUT", f"{FIRMWARE_PATH}?{query}", FirmwareState)

    def permit_restart(self, device: str, order: str, until_ms: int) -> None:
        """Give the go-ahead for the restart of a board, which is valid until the Unix time `until_ms`."""
        query = urlencode({"device": device, "order": order, "until": until_ms})
        self._request("POST", f"{GO_AHEAD_PATH}?{query}", FirmwareState)

    def cancel_firmware(self, device: str, order: str) -> None:
        """Cancel a firmware update. Use `firmware` to poll for the result."""
        self._request("POST", f"{CANCEL_PATH}?{urlencode({'device': device, 'order': order})}", FirmwareState)

    def reload(self) -> None:
        """Make the gateway reload its configuration, or restart it if it does not respond."""
        try:
            self._request("GET", "/v1/status", dict)
            os.kill(self._pid, signal.SIGHUP)
        except (GatewayRequestError, ProcessLookupError):
            self.restart()

    def restart(self) -> None:
        """Restart the gateway without waiting for it.

        A gateway that was started manually and does not respond is left alone. Raises `FleetError` if the
        restart command fails.
        """
        if self.restart_command:
            _run(self.restart_command, tries=SYSTEMD_TRIES if self.restart_command is RESTART_SERVICE else 1)
            return
        try:
            self._request("POST", RESTART_PATH, dict)
        except GatewayRequestError:
            return  # either it is restarted externally, or probation reports that it is not running

    def _request(self, method: str, target: str, result: type[T]) -> T:
        connection = SocketConnection(self._socket, timeout_s=RESPONSE_TIMEOUT_S)
        try:
            with self._user.acting():
                connection.connect()
            pid, uid = peer_credentials(connection.sock)
            if uid != self._user.uid or pid <= 0:
                raise GatewayRequestError(
                    f"{self._socket}: found a process of user {uid}, expected the gateway"
                )
            status, _, body = connection.fetch(method, target)
            if status != HTTPStatus.OK:
                failure = RouteNotFoundError if status == HTTPStatus.NOT_FOUND else GatewayRequestError
                raise failure(msgspec.json.decode(body, type=ErrorBody).error)
            self._pid = pid
            return msgspec.json.decode(body, type=result)
        except (FileNotFoundError, ConnectionRefusedError):
            raise GatewayRequestError("the gateway is not running") from None
        except TimeoutError:
            raise GatewayRequestError(
                f"the gateway did not respond within {RESPONSE_TIMEOUT_S:g} s"
            ) from None
        except (*REQUEST_ERRORS, msgspec.DecodeError) as error:
            raise GatewayRequestError(f"the gateway is not responding: {error}") from error
        finally:
            connection.close()


def _run(command: Sequence[str], *, tries: int) -> None:
    for _ in range(tries - 1):
        try:
            return _run_once(command)
        except FleetError as error:
            _log.warning("cannot restart the gateway, retrying", extra={"reason": str(error)})
            time.sleep(RETRY_DELAY_S)
    return _run_once(command)


def _run_once(command: Sequence[str]) -> None:
    try:
        # root's own
        process = subprocess.run(  # noqa: S603
            command, capture_output=True, text=True, check=False, timeout=COMMAND_TIMEOUT_S
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise FleetError(f"{' '.join(command)}: {error}") from error
    if process.returncode:
        raise FleetError(
            f"{' '.join(command)}: {process.stderr.strip() or f'exit code {process.returncode}'}"
        )
