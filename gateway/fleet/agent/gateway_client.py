"""Requests from the agent to its gateway, over the control socket. Blocks."""

from __future__ import annotations

import contextlib
import http.client
from typing import Final, TypeVar

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.fleet.locations import Locations
from gateway.terminal.http_client import SocketConnection

TIMEOUT_S: Final = 5.0
REQUEST_ERRORS: Final = (OSError, http.client.HTTPException, msgspec.DecodeError)

T = TypeVar("T")


def get(locations: Locations, path: str, result: type[T]) -> T:
    """Return the parsed response. Raises one of `REQUEST_ERRORS`."""
    connection = SocketConnection(locations.state / SOCKET, timeout_s=TIMEOUT_S)
    with contextlib.closing(connection):
        connection.request("GET", path)
        with connection.getresponse() as response:
            if response.status != http.client.OK:
                raise http.client.HTTPException(f"status {response.status}")
            return msgspec.json.decode(response.read(), type=result)
