"""`ExecReload=` of the unit: reload the configuration, and fail if the gateway refuses it."""

from __future__ import annotations

import contextlib
import http.client
import os
import signal
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.api.reload import RELOAD_PATH, ReloadResult
from gateway.core.errors import ConfigError, GatewayError
from gateway.terminal.http_client import SocketConnection
from gateway.terminal.text import echo

RELOAD_S: Final = 280.0  # less than TimeoutStartSec, after which systemd would end this command


def reload_gateway(state: Path, pid: int) -> None:
    """Return when the reload has ended. Raises `ConfigError` with the errors, or `GatewayError`.

    A gateway of an earlier release, or one without a control socket, gets SIGHUP and reports no result.
    """
    with contextlib.closing(SocketConnection(state / SOCKET, timeout_s=RELOAD_S)) as connection:
        try:
            connection.connect()
        except OSError as error:
            return _send_sighup(pid, f"{state / SOCKET}: {error.strerror or error}")
        try:
            connection.request("POST", RELOAD_PATH)
            response = connection.getresponse()
            body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise GatewayError(f"the result of the reload is unknown: {error}") from error
    if response.status in {404, 405}:
        return _send_sighup(pid, "the running release does not report it")
    if response.status != 200:
        raise GatewayError(f"the reload failed: {body.decode(errors='replace')}")
    if errors := msgspec.json.decode(body, type=ReloadResult).errors:
        raise ConfigError("\n".join((*errors, "the configuration is refused; the previous one still runs")))
    return None


def _send_sighup(pid: int, reason: str) -> None:
    try:
        os.kill(pid, signal.SIGHUP)
    except OSError as error:
        raise GatewayError(f"cannot send SIGHUP to process {pid}: {error.strerror}") from error
    echo(f"sent SIGHUP; see the log for the result ({reason})")
