"""Checks whether an address or a Host header refers to this machine."""

from __future__ import annotations

import ipaddress

from gateway.aio.transport.exchange import is_address


def is_loopback(host: str) -> bool:
    """Return whether a host is a loopback address or `localhost`."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def is_local_name(host: str) -> bool:
    """Return whether a Host header is `localhost` or any IP address, neither of which allows
    DNS rebinding.
    """
    name = host.rsplit(":", 1)[0] if not host.endswith("]") and host.count(":") != 0 else host
    name = name.removeprefix("[").removesuffix("]")
    return name.lower() == "localhost" or is_address(name)
