"""Who asks: the cookie of a session, or a token, judged by the gateway."""

from __future__ import annotations

import hashlib
import hmac
import secrets
import time
from typing import Final

import msgspec
from starlette.requests import HTTPConnection

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.request import Refused
from gateway.api.web_connection import mark_authenticated
from gateway.core.role import Role

AGE_S: Final = 2.0  # for how long the gateway's word about a session is believed
KNOWN_MAX: Final = 1000


class Visitor(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody who is logged in."""

    name: str
    role: str
    kind: str = "session"  # token, display, guest, proxy: as the gateway has it
    credential: str
    proxy_user: str = ""
    has_cookie: bool  # a browser says by itself who it is: what changes something needs `csrf` too
    reads_documents: bool = False
    csrf: str = ""  # what pages send with each change: no page of another site knows it

    def may(self, role: str) -> bool:
        """Whether it is shown what needs this role. The gateway judges by itself."""
        return Role.of(self.role) >= Role.of(role)


class _Session(msgspec.Struct):
    """What the gateway says of it."""

    name: str
    role: str
    kind: str
    reads_documents: bool


class Visitors:
    """Asks the gateway, and remembers its answer for a moment."""

    def __init__(self, gateway: GatewayLink, *, cookie: str) -> None:
        self._gateway: Final = gateway
        self.cookie: Final = cookie
        self._known: Final[dict[tuple[str, str], tuple[float, Visitor | None]]] = {}
        self._secret: Final = secrets.token_bytes(32)

    async def find(self, connection: HTTPConnection) -> Visitor | None:
        """None for somebody who is not logged in. Raises `GatewayGone`."""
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
        known = self._known.get((credential, proxy_user))
        if known is not None and now - known[0] < AGE_S:
            return known[1]
        reply = await self._gateway.ask(
            "GET", "/session", credential=credential, proxy_user=proxy_user, peer=peer_of(connection)
        )
        visitor = None
        if reply.code == 200:
            said = msgspec.json.decode(reply.body, type=_Session)
            visitor = Visitor(
                name=said.name,
                role=said.role,
                kind=said.kind,
                reads_documents=said.reads_documents,
                credential=credential,
                proxy_user=proxy_user,
                has_cookie=has_cookie,
                csrf=self.csrf(credential, proxy_user),
            )
        if len(self._known) >= KNOWN_MAX:
            self._known.clear()
        self._known[credential, proxy_user] = now, visitor
        return visitor

    def credential(self, connection: HTTPConnection) -> tuple[str, bool]:
        """The secret, and whether a browser sent it by itself."""
        scheme, _, token = connection.headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer":
            return token.strip(), False
        return connection.cookies.get(self.cookie, ""), True

    def forget(self, credential: str) -> None:
        """It was logged out."""
        self._known.pop((credential, ""), None)

    def csrf(self, credential: str, proxy_user: str = "") -> str:
        """What pages of this visitor send. That of a session holds after a restart of the console too."""
        key, text = (credential.encode(), "csrf") if credential else (self._secret, proxy_user)
        return hmac.new(key, text.encode(), hashlib.sha256).hexdigest()[:32]


def check_csrf(request: HTTPConnection, visitor: Visitor | None) -> None:
    """Refuses a change that another site has a browser ask for."""
    if not is_own_page(request):
        raise Refused(403, "this was sent by a page of another site")
    if visitor is not None and visitor.has_cookie and request.headers.get("x-csrf-token", "") != visitor.csrf:
        reason = "expected the header X-CSRF-Token, as this console's own pages send it"
        raise Refused(403, reason, field="X-CSRF-Token")


def peer_of(connection: HTTPConnection) -> str:
    """The address at the other end."""
    return "" if connection.client is None else connection.client.host


def api_path(connection: HTTPConnection) -> str:
    """What stands behind `/api/v1`, as it was sent: a name in it may have a slash or a percent sign."""
    return "/" + str(connection.scope["raw_path"].decode("latin-1")).partition("/api/v1/")[2]


def proxy_user_of(connection: HTTPConnection) -> str:
    """Whom a trusted proxy names."""
    return str(connection.scope.get("proxy_user", ""))


def is_own_page(connection: HTTPConnection) -> bool:
    """Whether a browser says that the request comes from a page of this console, or no page at all."""
    if connection.headers.get("sec-fetch-site", "same-origin") not in {"same-origin", "none"}:
        return False
    origin = connection.headers.get("origin")
    return origin is None or origin.partition("://")[2].lower() == connection.headers.get("host", "").lower()
