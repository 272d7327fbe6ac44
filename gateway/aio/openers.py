"""Chooses between a direct connection and one through a proxy."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING

from gateway.aio.transport.tcp import TcpOpener

if TYPE_CHECKING:
    from gateway.aio.http.proxy import ProxyOpener
    from gateway.config.keys.proxy import HttpProxy


def stream_opener(
    host: str, port: int, *, tls: ssl.SSLContext | None = None, proxy: HttpProxy | None = None
) -> TcpOpener | ProxyOpener:
    """Return an `Opener` for `host:port`, with TLS if there is a context, through `proxy` if there is one."""
    if proxy is None:
        return TcpOpener(host, port, tls=tls)
    from gateway.aio.http.proxy import ProxyOpener  # only sites with a proxy need the HTTP parser

    return ProxyOpener(host, port, proxy, tls=tls)
