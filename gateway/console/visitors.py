"""Identifies the user behind a request from a session cookie or token, which the gateway validates."""

from __future__ import annotations

import hashlib
import hmac
import time
from typing import Final

import msgspec
from starlette.requests import HTTPConnection

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.request import ApiError
from gateway.api.web.web_connection import mark_authenticated
from gateway.core.role import Role

CACHE_TTL_S: Final = 2.0  # how long the gateway's validation of a credential is cached
CACHE_ENTRIES_MAX: Final = 1000


class Visitor(msgspec.Struct, frozen=True, kw_only=True):
    """An authenticated user or client of the console."""

    name: str
    role: str
    kind: str = "session"  # or token, display, guest or proxy, as reported by the gateway
    credential: str
    proxy_user: str = ""
    has_cookie: bool  # the browser sends the credential automatically, so changes also need `csrf`
    reads_documents: bool = False
    csrf: str = ""  # CSRF token that pages send with each change; other sites cannot know it

    def may(self, role: str) -> bool:
        """Return whether the visitor has at least `role`.

        This only controls what is shown; the gateway authorises requests itself.
        """
        return Role.of(self.role) >= Role.of(role)


class _Session(msgspec.Struct):
    """The gateway's response to `GET /session`."""

    name: str
    role: str
    kind: str
    reads_documents: bool


class Visitors:
    """Authenticates requests through the gateway and caches the results briefly."""

    def __init__(self, gateway: GatewayLink, *, cookie: str, secret: bytes) -> None:
        self._gateway: Final = gateway
        self.cookie: Final = cookie
        self._cache: Final[dict[tuple[str, str], tuple[float, Visitor | None]]] = {}
        self._secret: Final = secret

    async def find(self, connection: HTTPConnection) -> Visitor | None:
        """Return the authenticated visitor, or None if the client is not logged in. Raises
        `GatewayUnavailableError`.
        """
        visitor = await self._look_up(connection)
        if visitor is not None:
            mark_authenticated(connection.scope)
        return visitor

    async def _look_up(self, connection: HTTPConnection) -> Visitor | None:
        credential, has_cookie = self.credential(connection)
        proxy_user = proxy_user_of(connection)
        if not credential and not proxy_user:
            return None
        now = time.monotonic()
        cached = self._cache.get((credential, proxy_user))
        if cached is not None and now - cached[0] < CACHE_TTL_S:
            return cached[1]
        reply = await self._gateway.request(
            "GET", "/session", credential=credential, proxy_user=proxy_user, peer=client_address(connection)
        )
        visitor = None
        if reply.code == 200:
            session = msgspec.json.decode(reply.body, type=_Session)
            visitor = Visitor(
                name=session.name,
                role=session.role,
                kind=session.kind,
                reads_documents=session.reads_documents,
                credential=credential,
                proxy_user=proxy_user,
                has_cookie=has_cookie,
                csrf=self.csrf(credential, proxy_user),
            )
        if len(self._cache) >= CACHE_ENTRIES_MAX:
            self._cache.clear()
        self._cache[credential, proxy_user] = now, visitor
        return visitor

    def credential(self, connection: HTTPConnection) -> tuple[str, bool]:
        """Return the request's credential, and whether it comes from the cookie instead of a bearer token."""
        scheme, _, token = connection.headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer":
            return token.strip(), False
        return connection.cookies.get(self.cookie, ""), True

    def evict(self, credential: str) -> None:
        """Remove a credential from the cache, for example after a logout."""
        self._cache.pop((credential, ""), None)

    def csrf(self, credential: str, proxy_user: str = "") -> str:
        """Return the visitor's CSRF token. The token of a session stays valid when the console restarts."""
        key, text = (credential.encode(), "csrf") if credential else (self._secret, proxy_user)
        return hmac.new(key, text.encode(), hashlib.sha256).hexdigest()[:32]


def check_csrf(request: HTTPConnection, visitor: Visitor | None) -> None:
    """Reject a modifying request that comes from another site or lacks the CSRF token."""
    if not is_same_origin(request):
        raise ApiError(403, "cross-site request rejected")
    if visitor is not None and visitor.has_cookie and request.headers.get("x-csrf-token", "") != visitor.csrf:
        reason = "the X-CSRF-Token header is missing or invalid"
        raise ApiError(403, reason, field="X-CSRF-Token")


def client_address(connection: HTTPConnection) -> str:
    """Return the client's IP address, or an empty string if it is unknown."""
    return "" if connection.client is None else connection.client.host


def api_path(connection: HTTPConnection) -> str:
    """Return the undecoded path after `/api/v1`, because a name in it can contain a slash or a
    percent sign.
    """
    return "/" + str(connection.scope["raw_path"].decode("latin-1")).partition("/api/v1/")[2]


def proxy_user_of(connection: HTTPConnection) -> str:
    """Return the user name that a trusted proxy supplied, or an empty string."""
    return str(connection.scope.get("proxy_user", ""))


def is_same_origin(connection: HTTPConnection) -> bool:
    """Return whether the request's headers show that it comes from a page of this console, or from no page at
    all.
    """
    if connection.headers.get("sec-fetch-site", "same-origin") not in {"same-origin", "none"}:
        return False
    origin = connection.headers.get("origin")
    return origin is None or origin.partition("://")[2].lower() == connection.headers.get("host", "").lower()
