"""Client for a gateway's control socket."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.aio.host.software_version import software_version
from gateway.aio.http.blocking import REQUEST_ERRORS, describe
from gateway.api.request import ErrorBody, is_unknown_path
from gateway.core.errors import GatewayError
from gateway.core.oldest_peer import is_too_old
from gateway.terminal.http_client import SocketConnection, default_state_dir
from gateway.terminal.locate import describe_search

RESPONSE_TIMEOUT_S: Final = 30.0  # a worn SD card can be slow
_TARGET_BYTES_MAX: Final = 4096  # limit for the query in the request line; longer queries go in the body
_STATUS_PATH: Final = "/v1/status"
_FORM: Final = {"Content-Type": "application/x-www-form-urlencoded"}
_VERSION_STATUSES: Final = frozenset({400, 404, 405, 500})


class NoGatewayError(GatewayError):
    """No gateway responds on the control socket. If `was_connected`, the request may have been executed."""

    def __init__(self, message: str, *, was_connected: bool = False) -> None:
        super().__init__(message)
        self.was_connected: Final = was_connected


class ControlRequestError(GatewayError):
    """The gateway rejected the request. `code` is the HTTP status code."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code: Final = code
        # A gateway responds with 405 to a change of a resource that it does not serve.
        self.is_not_served: Final = code == HTTPStatus.METHOD_NOT_ALLOWED or is_unknown_path(reason)


class _Status(msgspec.Struct):
    version: str


def call(
    method: str,
    target: str,
    state: Path | None,
    fields: Mapping[str, str | Sequence[str]],
    *,
    body: bytes | None = None,
    missing: str = "",
    timeout_s: float | None = None,
) -> bytes:
    """Send a request to the gateway with this state directory and return the response body.

    `missing` is the error message for a 404 response, which means that the service is not configured. Raises
    `NoGatewayError`, `ControlRequestError` or `GatewayError`.
    """
    path = (state or default_state_dir()) / SOCKET
    connection = SocketConnection(path, timeout_s=timeout_s or RESPONSE_TIMEOUT_S)
    try:
        query = urlencode(fields, doseq=True)
        if body is None and len(query) > _TARGET_BYTES_MAX:
            response = connection.fetch(method, target, query, _FORM)
        else:
            response = connection.fetch(method, f"{target}?{query}" if query else target, body)
    except PermissionError as error:
        raise GatewayError(f"{path}: permission denied, it belongs to another user: try sudo") from error
    except REQUEST_ERRORS as error:
        message = f"{path}: no gateway is responding ({describe(error)})"
        was_connected = not isinstance(error, FileNotFoundError | NotADirectoryError | ConnectionRefusedError)
        if state is None and not was_connected:
            raise NoGatewayError(f"{message}\n{describe_search()}") from error
        raise NoGatewayError(
            f"{message}: specify its state directory with --state", was_connected=was_connected
        ) from error
    finally:
        connection.close()
    if response.status == HTTPStatus.OK:
        return response.body
    hint = "" if target == _STATUS_PATH else _version_hint(state, response.status)
    if missing and response.status == HTTPStatus.NOT_FOUND:
        raise GatewayError(missing + hint)
    raise ControlRequestError(
        response.status, msgspec.json.decode(response.body, type=ErrorBody).error + hint
    )


def running_version(state: Path | None) -> str:
    """Return the version of the running gateway, or an empty string if it does not respond."""
    try:
        return msgspec.json.decode(call("GET", _STATUS_PATH, state, {}), type=_Status).version
    except (GatewayError, msgspec.DecodeError):
        return ""


def _version_hint(state: Path | None, status: int) -> str:
    """Return advice if a request may have failed because the gateway was not restarted after an upgrade.

    A release that is too old may lack the request, and any other cannot load the modules that were replaced.
    """
    if status not in _VERSION_STATUSES:
        return ""
    running, installed = running_version(state), software_version()
    is_replaced = status == HTTPStatus.INTERNAL_SERVER_ERROR and running not in {"", installed}
    if not (is_replaced or is_too_old(running)):
        return ""
    return f". Version {running} is running, but {installed} is installed: restart the gateway first"
