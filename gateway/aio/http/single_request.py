"""One blocking request to a URL, on a connection of its own."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from gateway.aio.http.blocking import BoundedHttp, Reply
from gateway.aio.tls import TlsFileError, TlsFiles, client_context
from gateway.aio.transport.exchange import Exchange

if TYPE_CHECKING:
    import socket
    import ssl

    from gateway.config.keys.proxy import HttpProxy


def send(
    method: str,
    url: str,
    body: bytes | str | None,
    headers: Mapping[str, str],
    *,
    timeout_s: float,
    bytes_max: int,
    ca: str | None = None,
    proxy: HttpProxy | None = None,
    proxy_password: str | None = None,
) -> Reply:
    """Send a request and read at most `bytes_max` of the response body; the rest is ignored.

    `timeout_s` covers the whole exchange. `proxy_password` replaces the proxy's password file. Raises one of
    `REQUEST_ERRORS`.
    """
    parts = urlsplit(url)
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    context = _tls_context(ca) if parts.scheme == "https" else None
    port = parts.port or (80 if context is None else 443)
    connect: Callable[[Exchange, str, int], socket.socket] = Exchange.connect
    if proxy is not None:
        from gateway.aio.http.proxy import open_tunnel

        connect = partial(open_tunnel, proxy, password=proxy_password)
    connection = BoundedHttp(
        parts.hostname or "", port, timeout_s=timeout_s, bytes_max=bytes_max, tls=context, connect=connect
    )
    with contextlib.closing(connection):
        return connection.fetch(method, target, body, headers, truncate_at=bytes_max)


def _tls_context(ca: str | None) -> ssl.SSLContext:
    try:
        return client_context(TlsFiles(ca=Path(ca) if ca else None))
    except TlsFileError as error:
        raise OSError(str(error)) from error
