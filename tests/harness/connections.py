"""Fails a test that tries to reach an address outside loopback, before anything is sent.

The guard covers Python's sockets and the connections that uvloop opens, in the test process. It does not see
child processes, uvloop's unconnected datagram transports, or libraries with sockets of their own (gRPC,
libcurl). A thread that has entered another network namespace may use any address.
"""

from __future__ import annotations

import errno
import functools
import ipaddress
import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import pytest
import uvloop

_INTERNET: Final = (socket.AF_INET, socket.AF_INET6)


def _current_namespace() -> Path:
    return Path("/proc/thread-self/ns/net").readlink()


@functools.lru_cache(maxsize=256)
def _parse(host: str | bytes | None) -> str | ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Return the host as an address, or as a lower-case name."""
    text = host.decode() if isinstance(host, bytes) else host or "localhost"
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return text.lower()
    return getattr(address, "ipv4_mapped", None) or address


def is_loopback(host: str | bytes | None) -> bool:
    """Return whether packets to this host stay on the loopback interface."""
    parsed = _parse(host)
    if isinstance(parsed, str):
        return parsed in {"localhost", socket.gethostname().lower()}
    return parsed.is_loopback or parsed.is_unspecified


class ConnectionGuard:
    """Refuses destinations outside loopback, and records them because the gateway handles the error."""

    def __init__(self) -> None:
        self.refused: Final[list[str]] = []
        self._namespace: Final = _current_namespace()

    def check(self, host: str | bytes | None, port: object) -> None:
        """Raise `OSError` unless the calling thread may send to this destination."""
        if is_loopback(host) or _current_namespace() != self._namespace:
            return
        self.refused.append(f"{_parse(host)} port {port}")
        raise OSError(errno.ENETUNREACH, "tests may connect only to loopback")

    def install(self, patch: pytest.MonkeyPatch) -> None:
        """Put a check in front of each call that names a destination."""

        def last_argument(link: socket.socket, *arguments: Any) -> None:
            if link.family in _INTERNET and isinstance(arguments[-1], tuple):
                self.check(*arguments[-1][:2])

        def message(link: socket.socket, *arguments: Any) -> None:
            if arguments[3:]:
                last_argument(link, *arguments)

        def stream(_loop: Any, protocol_factory: Any, host: Any = None, port: Any = None, **_: Any) -> None:
            _check_lookup(host)
            self.check(host, port)

        def datagram(
            loop: Any, protocol_factory: Any, local_addr: Any = None, remote_addr: Any = None, **_: Any
        ) -> None:
            if isinstance(remote_addr, tuple):
                stream(loop, protocol_factory, *remote_addr[:2])

        for owner, name, check in (
            (socket.socket, "connect", last_argument),
            (socket.socket, "connect_ex", last_argument),
            (socket.socket, "sendto", last_argument),
            (socket.socket, "sendmsg", message),
            (socket, "getaddrinfo", _check_lookup),
            (socket, "gethostbyname", _check_lookup),
            (uvloop.Loop, "create_connection", stream),
            (uvloop.Loop, "create_datagram_endpoint", datagram),
            (uvloop.Loop, "getaddrinfo", lambda _loop, host, *_, **__: _check_lookup(host)),
        ):
            patch.setattr(owner, name, _checked(getattr(owner, name), check))


def _check_lookup(host: str | bytes | None, *_: Any, **__: Any) -> None:
    """Report the name of any other machine as unknown, without asking a name server."""
    name = _parse(host)
    if isinstance(name, str) and not is_loopback(host):
        name.encode("idna")  # a real look-up raises UnicodeError for a malformed name
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")


def _checked(function: Callable[..., Any], check: Callable[..., None]) -> Callable[..., Any]:
    @functools.wraps(function)
    def call(*arguments: Any, **options: Any) -> Any:
        check(*arguments, **options)
        return function(*arguments, **options)

    return call


@pytest.fixture(scope="session", autouse=True)
def _connection_guard() -> Iterator[ConnectionGuard]:
    """Guard the whole session, including the fixtures that tests share."""
    guard = ConnectionGuard()
    with pytest.MonkeyPatch.context() as patch:
        guard.install(patch)
        yield guard


@pytest.fixture(autouse=True)
def _only_loopback(_connection_guard: ConnectionGuard) -> Iterator[None]:
    """Fail the test if the guard refused a destination."""
    yield
    refused = ", ".join(sorted(set(_connection_guard.refused)))
    _connection_guard.refused.clear()
    if refused:
        pytest.fail(
            f"the test tried to reach {refused}: use 127.0.0.0/8, or a network namespace", pytrace=False
        )
