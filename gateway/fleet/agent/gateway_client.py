"""Blocking requests from the agent to its gateway, over the control socket."""

from __future__ import annotations

import contextlib
from http import HTTPStatus
from typing import Final, TypeVar

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.aio.http.blocking import REQUEST_ERRORS, HttpError
from gateway.fleet.locations import Locations
from gateway.terminal.http_client import SocketConnection

TIMEOUT_S: Final = 5.0
GET_ERRORS: Final = (*REQUEST_ERRORS, msgspec.DecodeError)

T = TypeVar("T")


def get(locations: Locations, path: str, result: type[T]) -> T:
    """Send a GET request and return the parsed response. Raises one of `GET_ERRORS`."""
    connection = SocketConnection(locations.state / SOCKET, timeout_s=TIMEOUT_S)
    with contextlib.closing(connection):
        reply = connection.fetch("GET", path)
    if reply.status != HTTPStatus.OK:
        raise HttpError(f"status {reply.status}")
    return msgspec.json.decode(reply.body, type=result)
