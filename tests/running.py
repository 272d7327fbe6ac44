"""Parts of a gateway that runs in the test's own process."""

from __future__ import annotations

from gateway.core.driver import PointServer
from gateway.runtime.runtime import Gateway
from gateway.runtime.servers import Servers


def server_of(gateway: Gateway, link: str) -> PointServer | None:
    """The server of a link; None where it does not run (yet)."""
    (servers,) = [one for one in gateway.services.running() if isinstance(one, Servers)] or [None]
    found = None if servers is None else servers.running.get(link)
    return None if found is None else found.driver
