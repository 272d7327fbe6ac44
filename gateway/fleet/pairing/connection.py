"""A blocking connection to a fleet server or a web server, for the few requests of joining and renewal."""

from __future__ import annotations

import base64
import re
import ssl
from typing import Final
from urllib.parse import urlsplit

from gateway.aio.http.blocking import BoundedHttp
from gateway.disk.root_reads import RootReads
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.token import PREFIX
from gateway.fleet.settings import FleetSettings, ProxySettings, read_settings

# Limit (Fleet): Time by which a request for pairing or a certificate may fall behind 50 bytes per second.
# Beyond: The request fails. A renewal is retried.
ANSWER_S: Final = 30.0
# Limit (Fleet): One response during pairing or the renewal of a certificate.
# Beyond: The request fails.
RESPONSE_BYTES_MAX: Final = 2_000_000
# Limit (Fleet): A whole request of pairing by code, during which the server is not authenticated.
# Beyond: The request fails.
UNAUTHENTICATED_S: Final = 60.0
_BYTES_PER_S_MIN: Final = 50
SERVER_PORT: Final = 7443
_URL: Final = re.compile(
    r"(?:(?P<scheme>https?)://)?(?P<host>[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63}){0,9}|\[[0-9a-f:]{2,39}\])"
    r"(?::(?P<port>[0-9]{1,5}))?(?P<path>/[a-z0-9._~%+/-]{0,500})?",
    re.IGNORECASE | re.ASCII,
)


def fleet_server_url(typed: str) -> str:
    """`fleet.example` is `https://fleet.example:7443`. Raises `FleetError`."""
    if typed.strip().startswith(PREFIX):
        raise FleetError("found an enrolment token, expected an address: pass a token with --token-file")
    found = _URL.fullmatch(typed.strip())
    if found is None or _is_unusable(found) or (found["scheme"] or "https").lower() != "https":
        raise FleetError(f"found {typed[:200]!r}, expected an address such as https://fleet.example:7443")
    if (found["path"] or "").strip("/"):
        raise FleetError(f"found the path {found['path']}, expected only the fleet server's name and port")
    return f"https://{found['host'].lower()}:{found['port'] or SERVER_PORT}"


def web_server_url(typed: str) -> str:
    """Of a repository's folder, without a slash at the end. Raises `FleetError`."""
    found = _URL.fullmatch(typed.strip())
    if found is None or _is_unusable(found) or not found["scheme"]:
        raise FleetError(f"found {typed[:200]!r}, expected an address such as https://updates.example/fleet")
    port = f":{found['port']}" if found["port"] else ""
    return f"{found['scheme'].lower()}://{found['host'].lower()}{port}{(found['path'] or '').rstrip('/')}"


def _is_unusable(url: re.Match[str]) -> bool:
    try:
        return urlsplit(f"//{url['host']}:{url['port'] or 1}").port == 0
    except ValueError:
        return True


def connection_to(url: str, context: ssl.SSLContext, locations: Locations) -> BoundedHttp:
    """Return an unopened connection through the proxy of `fleet: proxy`. Raises `FleetError`.

    If `context` verifies no certificate, the peer cannot extend the deadline by sending slowly.
    """
    is_verified = context.verify_mode != ssl.CERT_NONE
    server = urlsplit(url)
    with RootReads(locations.state).applied():
        proxy = (read_settings(locations.settings, FleetSettings) or FleetSettings()).proxy
    first = server.netloc if proxy is None else str(proxy.address)
    connection = BoundedHttp(
        first,
        timeout_s=ANSWER_S if is_verified else UNAUTHENTICATED_S,
        bytes_max=RESPONSE_BYTES_MAX,
        context=context if server.scheme == "https" else None,
        bytes_per_s_min=_BYTES_PER_S_MIN if is_verified else 0,
    )
    if proxy is not None:
        connection.set_tunnel(server.netloc, headers=proxy_login(proxy))
    return connection


def proxy_login(proxy: ProxySettings) -> dict[str, str]:
    """The header field of RFC 7617; none for a proxy that wants no user name."""
    credentials = base64.b64encode(f"{proxy.username}:{proxy.password}".encode()).decode()
    return {"Proxy-Authorization": f"Basic {credentials}"} if proxy.username else {}


def reason_of(error: Exception) -> str:
    """Why a request has failed, for people."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted ({error.verify_message})"
    if isinstance(error, ssl.SSLError):
        return f"TLS has failed ({(error.reason or str(error)).replace('_', ' ').lower()})"
    return str(getattr(error, "strerror", None) or error)
