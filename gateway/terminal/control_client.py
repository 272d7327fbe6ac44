"""The client of a gateway's control socket."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.aio.http.blocking import REQUEST_ERRORS, describe
from gateway.api.request import ErrorBody
from gateway.core.errors import GatewayError
from gateway.terminal.http_client import SocketConnection, usual_state

ANSWER_TIMEOUT_S: Final = 30.0  # a worn card takes its time
_TARGET_BYTES_MAX: Final = 4096  # of a request line; more fields go in the body
_FORM: Final = {"Content-Type": "application/x-www-form-urlencoded"}


class NoGateway(GatewayError):
    """Nobody answers there."""


class Refused(GatewayError):
    """The gateway says no, and why. `code`: that of HTTP."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code: Final = code


def call(
    method: str,
    target: str,
    state: Path | None,
    fields: Mapping[str, str | Sequence[str]],
    *,
    missing: str = "",
    timeout_s: float | None = None,
) -> bytes:
    """The answer of the gateway whose state is there. Raises `NoGateway`, `Refused`, `GatewayError`.

    `missing`: what people are told where it knows no such path, because the service is not configured.
    """
    path = (state or usual_state()) / SOCKET
    connection = SocketConnection(path, timeout_s=timeout_s or ANSWER_TIMEOUT_S)
    try:
        query = urlencode(fields, doseq=True)
        if len(query) > _TARGET_BYTES_MAX:
            response = connection.fetch(method, target, query, _FORM)
        else:
            response = connection.fetch(method, f"{target}?{query}" if query else target)
    except PermissionError as error:
        raise GatewayError(f"{path}: belongs to another user: try with sudo") from error
    except REQUEST_ERRORS as error:
        reason = describe(error)
        raise NoGateway(
            f"{path}: no gateway answers ({reason}): say where its state is with --state"
        ) from error
    finally:
        connection.close()
    if missing and response.status == HTTPStatus.NOT_FOUND:
        raise GatewayError(missing)
    if response.status != 200:
        raise Refused(response.status, msgspec.json.decode(response.body, type=ErrorBody).error)
    return response.body
