"""The local sockets through which the gateway and the command line call the agent and the fleet server.

Each call is one line of JSON in each direction. The sockets are in the gateway's state directory, and any
process that can open one has full access.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Final, TypeAlias, TypeVar

import msgspec

from gateway.aio.control_socket import open_control_socket, socket_address
from gateway.core.errors import GatewayError
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations

_log = logging.getLogger("gateway.fleet")

REQUEST_BYTES_MAX: Final = 1_000_000
RESPONSE_BYTES_MAX: Final = 64_000_000
TIMEOUT_S: Final = 30.0

T = TypeVar("T")


class LocalRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request on a local socket. `by` is the requesting user, for the audit log."""

    action: str
    by: str = ""
    arguments: dict[str, str] = {}

    def argument(self, name: str) -> str:
        """Return a required argument. Raises `FleetError` if it is missing."""
        if name not in self.arguments:
            raise FleetError(f"{self.action}: missing argument {name}")
        return self.arguments[name]


class _Response(msgspec.Struct, frozen=True, kw_only=True):
    result: msgspec.Raw = msgspec.Raw(b"null")
    refusal: str = ""


class NotRunningError(FleetError):
    """No process responds on the socket."""


Action: TypeAlias = Callable[[LocalRequest], Awaitable[object]]
"""A request handler.

It returns a value that msgspec can encode; a `GatewayError` is sent back as the error.
"""


async def serve(path: Path, actions: Mapping[str, Action]) -> asyncio.Server:
    """Start a server for `actions` on the Unix socket at `path`, and return it. Raises `OSError`."""

    async def handle_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    request = msgspec.json.decode(await reader.readline(), type=LocalRequest)
                writer.write(msgspec.json.encode(await _dispatch(request, actions)) + b"\n")
                await writer.drain()
            except (OSError, ValueError, msgspec.DecodeError) as error:
                _log.warning("local request dropped", extra={"reason": str(error) or "timed out"})

    def accept() -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(limit=REQUEST_BYTES_MAX), handle_connection)

    return await open_control_socket(accept, path, backlog=32)


def _unknown_action(action: str) -> str:
    """Return the start of the error message.

    Clients recognise older releases by it, so it must not change.
    """
    return f"found the action {action!r}, expected one of "


async def _dispatch(request: LocalRequest, actions: Mapping[str, Action]) -> _Response:
    action = actions.get(request.action)
    if action is None:
        return _Response(refusal=_unknown_action(request.action) + ", ".join(actions))
    try:
        return _Response(result=msgspec.Raw(msgspec.json.encode(await action(request))))
    except GatewayError as error:
        return _Response(refusal=str(error))


async def send_request(
    path: Path, request: LocalRequest, result: type[T], *, within_s: float = TIMEOUT_S
) -> T:
    """Send a request to a local socket and return the decoded result.

    Raises `NotRunningError` if there is no response, and `FleetError` with the reason if the request is
    rejected.
    """
    try:
        async with asyncio.timeout(within_s):
            with socket_address(path) as address:
                reader, writer = await asyncio.open_unix_connection(address, limit=RESPONSE_BYTES_MAX)
            with contextlib.closing(writer):
                writer.write(msgspec.json.encode(request) + b"\n")
                line = await reader.readline()
    except TimeoutError:
        raise NotRunningError(f"{path}: no response within {within_s:g} s") from None
    except PermissionError:
        raise FleetError(f"{path}: permission denied; try again with sudo") from None
    except OSError as error:
        raise NotRunningError(f"{path}: {error.strerror or error}") from error
    if not line.endswith(b"\n"):
        raise NotRunningError(f"{path}: connection closed without a response")
    response = msgspec.json.decode(line, type=_Response)
    if response.refusal.startswith(_unknown_action(request.action)):
        process = (
            "fleet server"
            if path == Locations.from_state_dir(path.parent.parent).server_socket
            else "fleet agent"
        )
        raise FleetError(
            f"the {process} runs an older release without this function ({request.action}): "
            f"update the {process}, or restart it if the update is installed"
        )
    if response.refusal:
        raise FleetError(response.refusal)
    return msgspec.json.decode(response.result, type=result)
