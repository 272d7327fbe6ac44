"""The console's web application: pages, live values and the API for logged-in users."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import BaseRoute, Route, WebSocketRoute
from starlette.types import ASGIApp
from starlette.websockets import WebSocket

from gateway.api.management.attention import ChangeSubscription
from gateway.api.management.gateway_link import ANSWER_S, BACKUP_S, GatewayGone, GatewayLink
from gateway.api.management.openapi import merged
from gateway.api.management.tag_image import TagImage
from gateway.api.management.wire import NEXT, AlarmTally, Catalogue, Changes, Reply, Settings, Tags
from gateway.api.request import Refused
from gateway.api.server_tls import NoCertificate, ServerTls
from gateway.api.web_connection import connected_ns
from gateway.console.answers import problem, response_of
from gateway.console.certificate_pages import CertificatePages
from gateway.console.frame import Frame
from gateway.console.history_csv import history_csv
from gateway.console.live import LiveTabs
from gateway.console.login_pages import LoginPages, to_login
from gateway.console.middleware import around
from gateway.console.own_routes import OWN_ROUTES
from gateway.console.page import Page, PageRequest
from gateway.console.page_list import all_parts
from gateway.console.proxies import Proxies
from gateway.console.request_bodies import RequestBodies
from gateway.console.static_files import StaticFiles
from gateway.console.tag_routes import TagRoutes
from gateway.console.visitors import Visitors, api_path, check_csrf, is_own_page, peer_of, proxy_user_of

LOOK_AT_SESSION_S: Final = 5.0
LOGGED_OUT: Final = 1008  # RFC 6455 §7.4.1, policy violation: the page prompts for the password
RESTART_S: Final = 30.0
DECISIONS: Final = frozenset({"config/confirm", "config/rollback"})
CHANGING: Final = frozenset({"POST", "PUT", "PATCH", "DELETE"})


class ConsoleApp:
    """The ASGI application and state of a console, without its listening sockets."""

    def __init__(self, socket: Path, *, tls: ServerTls, cookie: str = "gateway-session") -> None:
        """`socket` is the path of the gateway's local socket."""
        self.image: Final = TagImage()
        self.tabs: Final = LiveTabs(self.image)
        self.gateway: Final = GatewayLink(
            socket, tags=self._others, changed=self._changed, alarms=self._counted, lost=self._lost
        )
        self._tls: Final = tls
        self.listens_since_ns = 0  # when the console started listening on its current address
        self._tags: Final = TagRoutes(self.image)
        self.attention: Final = ChangeSubscription(self.gateway, self.image, tabs=lambda: self.tabs.count)
        self.visitors: Final = Visitors(self.gateway, cookie=cookie)
        self._proxies: Final = Proxies()
        self._bodies: Final = RequestBodies()
        self._parts: Final = all_parts()
        static = StaticFiles(package / "static" for package in self._parts.packages)
        self._frame: Final = Frame(self._parts, static, self.image)
        self._frame.name_of_gateway = lambda: (
            "" if self.gateway.welcome is None else self.gateway.welcome.gateway
        )
        self.routes: Final[tuple[BaseRoute, ...]] = (
            *LoginPages(self._frame, self.gateway, self.visitors).routes(),
            Route("/static/{version}/{name:path}", static.serve),
            WebSocketRoute("/live", self._live),
            WebSocketRoute("/api/v1/live", self._live),
            *CertificatePages(tls, self.gateway, self.visitors).routes(),
            Route("/api/v1/{path:path}", self._api, methods=["GET", "POST", "PUT", "PATCH", "DELETE"]),
            *(Route(page.path, self._page(page)) for page in self._parts.routed),
            Route("/{path:path}", self._nothing),
        )
        error_handlers = dict.fromkeys(
            (Refused, GatewayGone, ClientDisconnect, HTTPException, Exception), self._refuse
        )
        self.asgi: Final[ASGIApp] = around(
            Starlette(routes=self.routes, exception_handlers=error_handlers),
            self._proxies,
            refuse=self._refuse,
            has_own_certificate=lambda: tls.info is not None and tls.info.is_own,
        )

    def use(self, settings: Settings) -> None:
        """Apply new settings from the configuration."""
        self._proxies.use(settings)
        self._frame.notice, self._frame.openid_label = settings.notice, settings.openid_label
        self._frame.has_documents = settings.has_documents
        self._frame.sections = settings.sections
        self._frame.restart_pending = settings.restart_pending

    # Callbacks for the gateway connection

    def _others(self, tags: Tags) -> None:
        self.image.use(msgspec.json.decode(tags.body, type=Catalogue))

    def _changed(self, changes: Changes) -> None:
        self.image.take(changes)
        self.attention.came()
        self.tabs.tell()

    def _counted(self, counts: AlarmTally) -> None:
        self.tabs.alarms = counts

    def _lost(self) -> None:
        self.image.is_live = False
        self.tabs.gone = self.gateway.reason
        self.tabs.tell()

    # Pages

    def _page(self, page: Page) -> Callable[[Request], Awaitable[Response]]:
        async def show(request: Request) -> Response:
            visitor = await self.visitors.find(request)
            if visitor is None:
                return to_login(request)
            if not visitor.may(page.role):
                raise Refused(403, f"this page requires the role {page.role} or higher")
            await self.attention.look()
            page_request = PageRequest(
                request=request,
                visitor=visitor,
                gateway=self.gateway,
                image=self.image,
                panels=self._parts.panels,
            )
            return self._frame.fill(
                request,
                page.template,
                await page.show(page_request),
                visitor=visitor,
                scripts=page.scripts,
                makes_styles=page.makes_styles,
            )

        return show

    async def _refuse(self, request: Request, error: Exception) -> Response:
        """Handle an error from any route: render an error page for browsers, or problem details for API
        clients.
        """
        rejection = _refused_by(request, error)
        accept = request.headers.get("accept", "")
        is_page = "text/html" in accept or (
            request.method in {"GET", "HEAD"} and not accept.startswith("application/json")
        )
        if is_page and "/api/v1/" not in request.url.path:
            return self._frame.refusal(request, rejection)
        return problem(rejection)

    async def _nothing(self, request: Request) -> Response:
        raise Refused(404, f"there is no page {request.url.path:.200}")

    # API for programs and page scripts

    async def _await_gateway(self) -> None:
        """Wait for a gateway that restarts: a client that confirms only once must not lose its change."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RESTART_S):
                await self.gateway.connected.wait()

    async def _api(self, request: Request) -> Response:
        if request.path_params["path"] in DECISIONS and self.gateway.was_lost_within(RESTART_S):
            await self._await_gateway()
        visitor = await self.visitors.find(request)
        if request.method in CHANGING:
            check_csrf(request, visitor)
        path = request.path_params["path"]
        if path == "history.csv" and request.method == "GET":
            if visitor is None:
                raise Refused(401, "log in first")
            await self.attention.look()  # the catalogue has the plant's time zone
            page_request = PageRequest(
                request=request, visitor=visitor, gateway=self.gateway, image=self.image
            )
            return await history_csv(page_request)
        if self._tags.serves(path):
            await self.attention.look()
            return await self._tags.serve(request, visitor)
        async with self._bodies.hold(request, is_logged_in=visitor is not None) as body:
            reply = await self.gateway.ask(
                request.method,
                api_path(request),
                query=request.url.query,
                credential=self.visitors.credential(request)[0],
                proxy_user=proxy_user_of(request),
                peer=peer_of(request),
                body=body,
                content_type=request.headers.get("content-type", ""),
                if_match=request.headers.get("if-match", ""),
                within_s=BACKUP_S if path.startswith("restore") else ANSWER_S,
                connected_ns=since if (since := connected_ns(request.scope)) > self.listens_since_ns else 0,
            )
        if path == "reset" and reply.code == 202 and self._tls.info is not None:
            with contextlib.suppress(NoCertificate):  # a new certificate is generated at the next start
                await self._tls.remove_own()
        if path == "openapi.json" and reply.code == 200:
            document = merged(reply.body, (*self._tags.routes, *OWN_ROUTES))
            return Response(document, media_type="application/json")
        if NEXT in dict(reply.headers):
            return self._whole(request, reply)
        return response_of(reply, accepted=request.headers.get("accept-encoding", ""))

    def _whole(self, request: Request, first: Reply) -> Response:
        """Stream a file from the gateway, requesting one chunk at a time as the browser consumes them."""

        async def chunks() -> AsyncIterator[bytes]:
            reply = first
            yield reply.body
            while offset := dict(reply.headers).get(NEXT):
                reply = await self.gateway.ask(
                    "GET",
                    api_path(request),
                    query=f"from={offset}",
                    credential=self.visitors.credential(request)[0],
                    proxy_user=proxy_user_of(request),
                    peer=peer_of(request),
                )
                if reply.code != 200:
                    raise GatewayGone(
                        "the rest of the file is no longer available"
                    )  # abort the response, so that it does not look complete
                yield reply.body

        headers = {name: text for name, text in first.headers if name != NEXT}
        return StreamingResponse(chunks(), 200, headers, first.content_type)

    async def _live(self, tab: WebSocket) -> None:
        try:
            visitor = await self.visitors.find(tab) if is_own_page(tab) else None
        except GatewayGone:
            await tab.close(1013)
            return
        if visitor is None:
            await tab.accept()  # a browser only receives the close code on an accepted connection
            await tab.close(LOGGED_OUT)
            return
        await self.attention.look()
        watch = asyncio.create_task(self._watch(tab))
        try:
            await self.tabs.serve(tab)
        finally:
            watch.cancel()

    async def _watch(self, tab: WebSocket) -> None:
        """Close the WebSocket when its session ends or is locked."""
        while True:
            await asyncio.sleep(LOOK_AT_SESSION_S)
            try:
                if await self.visitors.find(tab) is None:
                    await tab.close(LOGGED_OUT)
                    return
            except GatewayGone:
                pass  # the page already shows that the gateway is unreachable
            except RuntimeError:  # the WebSocket was closed at the same moment
                return


def _refused_by(request: Request, error: Exception) -> Refused:
    if isinstance(error, Refused):
        return error
    if isinstance(error, GatewayGone):
        return Refused(503, str(error))
    if isinstance(error, ClientDisconnect):
        return Refused(400, "the connection closed before the request was complete")
    # raised by Starlette for a newline in the path or an unsupported method
    if isinstance(error, HTTPException):
        headers = tuple((error.headers or {}).items())
        return Refused(error.status_code, f"no route for {request.method} on this path", headers=headers)
    # the web server logs the exception
    return Refused(500, "internal error: see the console's log for details")
