"""Determines whether a simulator on this machine can listen on a link's configured address."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from gateway.config.values import HostPort

_FIRST_UNPRIVILEGED_PORT: Final = 1024
_LOOPBACK: Final = frozenset({"127.0.0.1", "localhost", "::1"})


def local_address(host: HostPort | None) -> HostPort | None:
    """Return `host` if it is a loopback address with an unprivileged port, otherwise None."""
    is_local = host is not None and host.host in _LOOPBACK and host.port >= _FIRST_UNPRIVILEGED_PORT
    return host if is_local else None
