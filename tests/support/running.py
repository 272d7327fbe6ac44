"""Access to the parts of a gateway that runs in the test process."""

from __future__ import annotations

from gateway.core.driver import PointServer
from gateway.runtime.connections.servers import Servers
from gateway.runtime.runtime import Gateway


def server_of(gateway: Gateway, link: str) -> PointServer | None:
    """Return the server of a link, or None if it is not running."""
    (servers,) = [service for service in gateway.services.running() if isinstance(service, Servers)] or [None]
    server = None if servers is None else servers.running.get(link)
    return None if server is None else server.driver
