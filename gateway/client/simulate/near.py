"""Where a gateway on this machine looks for the devices of its configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from gateway.config.values import HostPort

_PORT_OF_ALL: Final = 1024
_LOOPBACK: Final = frozenset({"127.0.0.1", "localhost", "::1"})


def near(host: HostPort | None) -> HostPort | None:
    """The address of a link where it is on this machine, and everybody may listen there."""
    is_near = host is not None and host.host in _LOOPBACK and host.port >= _PORT_OF_ALL
    return host if is_near else None
