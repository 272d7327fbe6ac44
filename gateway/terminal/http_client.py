"""Connections to a running gateway: to an address, or to the control socket in its state directory."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from gateway.aio.control_socket import SOCKET, address_of
from gateway.aio.http.blocking import BoundedHttp
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import INSTALLED_STATE, state_directory
from gateway.terminal.default_url import DEFAULT_URL

LOOK_S: Final = 0.5
# Limit (Command line): One response of a running gateway to a command.
# Beyond: The command fails and names the limit.
RESPONSE_BYTES_MAX: Final = 256_000_000  # a million tags
# Limit (Command line): Slowest transfer between a command and a running gateway.
# Beyond: The command fails once the transfer is behind by its timeout, which is 2 s to 40 s (1 h for files).
# Value: {} per second
BYTES_PER_S_MIN: Final = 1000
_BY_SOCKET: Final = "unix:"


class NotAGateway(GatewayError):
    """Something answers at that address, but not a gateway."""


class SocketConnection(BoundedHttp):
    """HTTP over a socket of the file system."""

    def __init__(self, path: Path, *, timeout_s: float) -> None:
        super().__init__(
            "localhost", timeout_s=timeout_s, bytes_max=RESPONSE_BYTES_MAX, bytes_per_s_min=BYTES_PER_S_MIN
        )
        self._path = path

    def connect(self) -> None:
        """As `HTTPConnection.connect`."""
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        with address_of(self._path) as address:
            self.sock.connect(address)


def open_connection(url: str, *, timeout_s: float) -> tuple[BoundedHttp, str]:
    """A connection that opens with its first request, and the address as it was understood.

    Raises `NotAGateway` when `url` is neither an http address nor `unix:` with the path of a socket.
    """
    if url.startswith(_BY_SOCKET):
        return SocketConnection(Path(url.removeprefix(_BY_SOCKET)), timeout_s=timeout_s), url
    try:
        parts = urlsplit(url if "//" in url else f"//{url}", scheme="http")
        host, port = parts.hostname, parts.port
    except ValueError:  # a port or an IPv6 address that is none
        host, port = None, None
    if not host or parts.scheme != "http":
        raise NotAGateway(f"found {url!r}, expected an address such as {DEFAULT_URL}")
    connection = BoundedHttp(
        host, port or 80, timeout_s=timeout_s, bytes_max=RESPONSE_BYTES_MAX, bytes_per_s_min=BYTES_PER_S_MIN
    )
    return connection, f"http://{parts.netloc}"


def usual_state() -> Path:
    """Of this directory's gateway, else of the installed one."""
    own = state_directory()
    return own if (own / SOCKET).exists() or not INSTALLED_STATE.exists() else INSTALLED_STATE


def running_here() -> str | None:
    """The address of the gateway whose state is in this directory, else of the installed one."""
    path = usual_state() / SOCKET
    connection = SocketConnection(path, timeout_s=LOOK_S)
    try:
        connection.connect()
    except OSError:  # none runs, or it is another user's
        return None
    finally:
        connection.close()
    return f"{_BY_SOCKET}{path.absolute()}"
