"""Around every request: whom a proxy stands for, how many there may be, and what browsers are to refuse."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gateway.api.request import Refused
from gateway.console.policy import content_policy
from gateway.console.proxies import Proxies
from gateway.console.request_rate import PER_S, RequestRate

_HEADERS: Final = (
    (b"content-security-policy", content_policy().encode()),
    (b"x-content-type-options", b"nosniff"),
    (b"referrer-policy", b"same-origin"),
    (b"cross-origin-opener-policy", b"same-origin"),
)
_ONLY_TLS: Final = (b"strict-transport-security", b"max-age=86400")
"""Only with the site's own certificate: with a self-made one nobody could get past a browser's warning."""


def around(
    app: ASGIApp,
    proxies: Proxies,
    *,
    refuse: Callable[[Request, Exception], Awaitable[Response]],
    has_own_certificate: Callable[[], bool],
) -> ASGIApp:
    """The application as browsers get it."""
    rate = RequestRate()

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        async def send_more(message: Message) -> None:
            if message["type"] == "http.response.start":
                present: list[Any] = list(message["headers"])
                names = {name for name, _ in present}
                more = (*_HEADERS, _ONLY_TLS) if has_own_certificate() else _HEADERS
                message["headers"] = [*present, *(one for one in more if one[0] not in names)]
            await send(message)

        proxies.apply(scope)
        peer = (scope.get("client") or ("", 0))[0]
        if scope["type"] == "http" and not rate.takes(peer, time.monotonic()):
            refused = Refused(429, f"more than {PER_S:g} requests a second come from {peer}")
            response = await refuse(Request(scope, receive), refused)
            await response(scope, receive, send_more)
            return
        await app(scope, receive, send_more)

    return serve
