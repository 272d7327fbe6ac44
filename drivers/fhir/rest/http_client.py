"""HTTP clients for FHIR and OAuth servers."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from drivers.fhir.rest.address import WebAddress
from gateway.aio.http.async_client import HttpClient
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tls import TlsFiles
from gateway.client.one_shot import connect
from gateway.core.clock import Clock

# Limit (FHIR): Time for an OAuth server to respond with a token or its keys.
# Beyond: The connection is closed and the request fails.
OAUTH_TIMEOUT_S: Final = 15.0
# Limit (FHIR): One response of an OAuth server.
# Beyond: The connection is closed and the request fails.
OAUTH_RESPONSE_BYTES_MAX: Final = 1 << 20


def create_client(address: WebAddress, *, tls: TlsFiles, clock: Clock, body_bytes_max: int) -> HttpClient:
    """Return a client of the server at `address`. `tls` is used if its scheme is https."""
    files = tls if address.scheme == "https" else None
    opener = partial(connect, address.host, files, clock=clock)
    return HttpClient(str(address.host), opener, body_bytes_max=body_bytes_max)


async def request_once(
    method: str, address: WebAddress, headers: Mapping[str, str], body: bytes, *, tls: TlsFiles, clock: Clock
) -> HttpResponse:
    """Send one request on a dedicated connection. Raises the same errors as `HttpClient.request`."""
    client = create_client(address, tls=tls, clock=clock, body_bytes_max=OAUTH_RESPONSE_BYTES_MAX)
    fields = [("Host", address.authority), ("User-Agent", "edge-gateway"), *headers.items()]
    try:
        return await client.request(method, address.path or "/", fields, body, timeout_s=OAUTH_TIMEOUT_S)
    finally:
        client.close()
