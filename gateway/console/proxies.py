"""Handles the headers of reverse proxies in front of the console."""

from __future__ import annotations

import ipaddress
from typing import Final

from starlette.datastructures import Headers
from starlette.types import Scope

from gateway.api.management.wire import Settings

_LOOPBACK: Final = (ipaddress.ip_network("127.0.0.0/8"), ipaddress.ip_network("::1/128"))


class Proxies:
    """Decides which proxy headers to trust.

    Proxies on this machine can forward the client's address. Configured proxies can also name the user.
    """

    def __init__(self) -> None:
        self._trusted: tuple[ipaddress.IPv4Network | ipaddress.IPv6Network, ...] = ()
        self._user_header = ""

    def apply_settings(self, settings: Settings) -> None:
        """Apply the proxy settings from the configuration."""
        self._trusted = tuple([ipaddress.ip_network(address) for address in settings.proxy_addresses])
        self._user_header = settings.proxy_user_header

    def apply(self, scope: Scope) -> None:
        """Copy the client's address, scheme and user name from trusted proxy headers into the ASGI scope."""
        peer = _address((scope.get("client") or ("", 0))[0])
        if peer is None:
            return
        is_trusted = any(peer in network for network in self._trusted)
        if not is_trusted and not any(peer in network for network in _LOOPBACK):
            return
        headers = Headers(scope=scope)
        if client_address := _address(headers.get("x-forwarded-for", "").rpartition(",")[2].strip()):
            scope["client"] = (str(client_address), 0)
            scope["is_forwarded"] = True
        if headers.get("x-forwarded-proto") in {"http", "https"}:
            scope["scheme"] = headers["x-forwarded-proto"]
        if is_trusted and self._user_header:
            named = headers.getlist(self._user_header)  # if there are two, one came from the browser
            scope["proxy_user"] = named[0].strip() if len(named) == 1 else ""


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None
