"""Tracks a listener's recent clients, so that a configuration change that locks one out
can be rolled back.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, TypeVar

from gateway.core.clock import NS_PER_S
from gateway.core.health.components import ListenerAccess

RECENT_NS: Final = 600 * NS_PER_S  # a client may reconnect for each request
HOSTS_REMEMBERED: Final = 256  # in addition to the connected hosts

T = TypeVar("T")


class ClientLog:
    """The hosts that a listener has served or rejected. Updated per connection, not per request."""

    def __init__(self, host: str, port: int, *, medium: str, allow: Iterable[object] = ()) -> None:
        self._host: Final = host
        self._port: Final = port
        self._medium: Final = medium
        self._allow: Final = tuple(map(str, allow))
        self._served: Final[dict[str, tuple[str, int]]] = {}  # the address it connected to, and when
        self._refused: Final[dict[str, str]] = {}

    def record_served(self, client: str, dialled: str, now_ns: int) -> None:
        """Record that a host has sent a valid request to our address `dialled`."""
        self._refused.pop(client, None)
        _remember(self._served, client, (dialled, now_ns))

    def record_rejection(self, client: str, reason: str) -> None:
        """Record a failed attempt. It is ignored if the host has ever been served."""
        if client and client not in self._served:
            _remember(self._refused, client, reason)

    def entrance(self, connected: Mapping[str, str], now_ns: int) -> ListenerAccess:
        """Return the current state. `connected` maps each connected host to the address it connected to."""
        recent = {
            client: dialled
            for client, (dialled, served_ns) in self._served.items()
            if now_ns - served_ns <= RECENT_NS
        }
        return ListenerAccess(
            host=self._host,
            port=self._port,
            medium=self._medium,
            allow=self._allow,
            clients={**recent, **connected},
            refused=dict(self._refused),
            served=tuple(sorted({*self._served, *connected})),
        )


def _remember(hosts: dict[str, T], host: str, value: T) -> None:
    hosts.pop(host, None)
    hosts[host] = value
    if len(hosts) > HOSTS_REMEMBERED:
        del hosts[next(iter(hosts))]
