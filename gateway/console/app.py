"""The console's web application: pages, live values and the API for logged-in users."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

import msgspec
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import BaseRoute, Route, WebSocketRoute
from starlette.types import ASGIApp
from starlette.websockets import WebSocket

from gateway.aio.tasks.waiting import wait_at_most
from gateway.api.management.gateway_link import (
    BACKUP_TIMEOUT_S,
    RESPONSE_TIMEOUT_S,
    GatewayLink,
    GatewayUnavailableError,
)
from gateway.api.management.openapi import merge_routes
from gateway.api.management.tags.change_subscription import ChangeSubscription
from gateway.api.management.tags.tag_image import TagImage
from gateway.api.management.wire import (
    FORMS_TIMEOUT_S,
    NEXT_CHUNK_HEADER,
    AlarmCounts,
    Catalogue,
    Changes,
    Reply,
    Settings,
    Tags,
)
from gateway.api.request import ApiError
from gateway.api.web.server_tls import NoCertificateError, ServerTls
from gateway.api.web.web_connection import connected_ns
from gateway.console.certificate_pages import CertificatePages
from gateway.console.frame import Frame
from gateway.console.help_pages import HelpPages
from gateway.console.history_csv import history_csv
from gateway.console.live import LiveTabs
from gateway.console.local_routes import OWN_ROUTES
from gateway.console.login_pages import LoginPages, redirect_to_login
from gateway.console.middleware import with_middleware
from gateway.console.page import Page, PageRequest
from gateway.console.page_list import all_parts
from gateway.console.proxies import Proxies
from gateway.console.request_bodies import RequestBodies
from gateway.console.responses import problem_response, to_http_response
from gateway.console.static_files import StaticFiles
from gateway.console.tag_routes import TagRoutes
from gateway.console.visitors import (
    Visitors,
    api_path,
    check_csrf,
    client_address,
    is_same_origin,
    proxy_user_of,
)

SESSION_CHECK_INTERVAL_S: Final = 5.0
LOGGED_OUT: Final = 1008  # RFC 6455 §7.4.1, policy violation: the page prompts for the password
RESTART_S: Final = 30.0
CONFIRMATION_PATHS: Final = frozenset({"config/confirm", "config/rollback"})
MUTATING_METHODS: Final = frozenset({"POST", "PUT", "PATCH", "DELETE"})


class ConsoleApp:
    """The ASGI application and state of a console, without its listening sockets."""

    def __init__(self, gateway: GatewayLink, *, tls: ServerTls, secret: bytes) -> None:
        """`secret` is the key for the CSRF tokens of users who are logged in through a proxy."""
        self.image: Final = TagImage()
        self.tabs: Final = LiveTabs(self.image)
        self.gateway: Final = gateway
        gateway.on_tags, gateway.on_changes = self._on_catalogue, self._on_changes
        gateway.on_alarms, gateway.on_lost = self._on_alarm_counts, self._on_disconnect
        self._tls: Final = tls
        self.listens_since_ns = 0  # when the console started listening on its current address
        self._tags: Final = TagRoutes(self.image)
        self.attention: Final = ChangeSubscription(self.gateway, self.image, tabs=lambda: self.tabs.count)
        self.visitors: Final = Visitors(self.gateway, cookie="gateway-session", secret=secret)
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
            *HelpPages(self._frame, self.visitors).routes(),
            Route("/{path:path}", self._not_found),
        )
        error_handlers = dict.fromkeys(
            (ApiError, GatewayUnavailableError, ClientDisconnect, HTTPException, Exception),
            self._handle_error,
        )
        self.asgi: Final[ASGIApp] = with_middleware(
            Starlette(routes=self.routes, exception_handlers=error_handlers),
            self._proxies,
            refuse=self._handle_error,
            has_own_certificate=lambda: tls.info is not None and tls.info.is_own,
        )

    def apply_settings(self, settings: Settings) -> None:
        """Apply new settings from the configuration."""
        self._proxies.apply_settings(settings)
        self._frame.notice, self._frame.openid_label = settings.notice, settings.openid_label
        self._frame.has_documents = settings.has_documents
        self._frame.sections = settings.sections
        self._frame.restart_pending = settings.restart_pending

    # Callbacks for the gateway connection

    def _on_catalogue(self, tags: Tags) -> None:
        self.image.set_catalogue(msgspec.json.decode(tags.body, type=Catalogue))

    def _on_changes(self, changes: Changes) -> None:
        self.image.apply(changes)
        self.attention.on_values()
        self.tabs.notify()

    def _on_alarm_counts(self, counts: AlarmCounts) -> None:
        self.tabs.alarms = counts

    def _on_disconnect(self) -> None:
        self.image.is_live = False
        self.tabs.disconnect_reason = self.gateway.reason
        self.tabs.notify()

    # Pages

    def _page(self, page: Page) -> Callable[[Request], Awaitable[Response]]:
        async def show(request: Request) -> Response:
            visitor = await self.visitors.find(request)
            if visitor is None:
                return redirect_to_login(request)
            if not visitor.may(page.role):
                raise ApiError(403, f"this page requires the role {page.role} or higher")
            await self.attention.ensure_live()
            page_request = PageRequest(
                request=request,
                visitor=visitor,
                gateway=self.gateway,
                image=self.image,
                panels=self._parts.panels,
                sections=self._frame.sections,
            )
            return self._frame.render(
                request,
                page.template,
                await page.show(page_request),
                visitor=visitor,
                scripts=page.scripts,
                makes_styles=page.makes_styles,
            )

        return show

    async def _handle_error(self, request: Request, error: Exception) -> Response:
        """Handle an error from any route: render an error page for browsers, or problem details for API
        clients.
        """
        rejection = _to_api_error(request, error)
        accept = request.headers.get("accept", "")
        is_page = "text/html" in accept or (
            request.method in {"GET", "HEAD"} and not accept.startswith("application/json")
        )
        if is_page and "/api/v1/" not in request.url.path:
            return self._frame.error_page(request, rejection)
        return problem_response(rejection)

    async def _not_found(self, request: Request) -> Response:
        raise ApiError(404, f"there is no page {request.url.path:.200}")

    # API for programs and page scripts

    async def _await_gateway(self) -> None:
        """Wait for a gateway that restarts: a client that confirms only once must not lose its change."""
        await wait_at_most(RESTART_S, self.gateway.connected)

    async def _api(self, request: Request) -> Response:
        if request.path_params["path"] in CONFIRMATION_PATHS and self.gateway.was_lost_within(RESTART_S):
            await self._await_gateway()
        visitor = await self.visitors.find(request)
        if request.method in MUTATING_METHODS:
            check_csrf(request, visitor)
        path = request.path_params["path"]
        if path == "history.csv" and request.method == "GET":
            if visitor is None:
                raise ApiError(401, "log in first")
            await self.attention.ensure_live()  # the catalogue has the plant's time zone
            page_request = PageRequest(
                request=request, visitor=visitor, gateway=self.gateway, image=self.image
            )
            return await history_csv(page_request)
        if self._tags.serves(path):
            await self.attention.ensure_live()
            return await self._tags.serve(request, visitor)
        async with self._bodies.hold(request, is_logged_in=visitor is not None) as body:
            reply = await self.gateway.request(
                request.method,
                api_path(request),
                query=request.url.query,
                credential=self.visitors.credential(request)[0],
                proxy_user=proxy_user_of(request),
                peer=client_address(request),
                body=body,
                content_type=request.headers.get("content-type", ""),
                if_match=request.headers.get("if-match", ""),
                within_s=_response_timeout_s(path),
                connected_ns=since if (since := connected_ns(request.scope)) > self.listens_since_ns else 0,
            )
        if path == "reset" and reply.code == 202 and self._tls.info is not None:
            with contextlib.suppress(NoCertificateError):  # a new certificate is generated at the next start
                await self._tls.remove_custom()
        if path == "openapi.json" and reply.code == 200:
            document = merge_routes(reply.body, (*self._tags.routes, *OWN_ROUTES))
            return Response(document, media_type="application/json")
        if NEXT_CHUNK_HEADER in dict(reply.headers):
            return self._stream_file(request, reply)
        return to_http_response(reply, accepted=request.headers.get("accept-encoding", ""))

    def _stream_file(self, request: Request, first: Reply) -> Response:
        """Stream a file from the gateway, requesting one chunk at a time as the browser consumes them."""

        async def chunks() -> AsyncIterator[bytes]:
            reply = first
            yield reply.body
            while offset := dict(reply.headers).get(NEXT_CHUNK_HEADER):
                reply = await self.gateway.request(
                    "GET",
                    api_path(request),
                    query=f"from={offset}",
                    credential=self.visitors.credential(request)[0],
                    proxy_user=proxy_user_of(request),
                    peer=client_address(request),
                )
                if reply.code != 200:
                    # abort the response, so that it does not look complete
                    raise GatewayUnavailableError("the rest of the file is no longer available")
                yield reply.body

        headers = {name: text for name, text in first.headers if name != NEXT_CHUNK_HEADER}
        return StreamingResponse(chunks(), 200, headers, first.content_type)

    async def _live(self, tab: WebSocket) -> None:
        try:
            visitor = await self.visitors.find(tab) if is_same_origin(tab) else None
        except GatewayUnavailableError:
            await tab.close(1013)
            return
        if visitor is None:
            await tab.accept()  # a browser only receives the close code on an accepted connection
            await tab.close(LOGGED_OUT)
            return
        await self.attention.ensure_live()
        watch = asyncio.create_task(self._watch_session(tab))
        try:
            await self.tabs.serve(tab)
        finally:
            watch.cancel()

    async def _watch_session(self, tab: WebSocket) -> None:
        """Close the WebSocket when its session ends or is locked."""
        while True:
            await asyncio.sleep(SESSION_CHECK_INTERVAL_S)
            try:
                if await self.visitors.find(tab) is None:
                    await tab.close(LOGGED_OUT)
                    return
            except GatewayUnavailableError:
                pass  # the page already shows that the gateway is unreachable
            except RuntimeError:  # the WebSocket was closed at the same moment
                return


def _to_api_error(request: Request, error: Exception) -> ApiError:
    if isinstance(error, ApiError):
        return error
    if isinstance(error, GatewayUnavailableError):
        return ApiError(503, str(error))
    if isinstance(error, ClientDisconnect):
        return ApiError(400, "the connection closed before the request was complete")
    # raised by Starlette for a newline in the path or an unsupported method
    if isinstance(error, HTTPException):
        headers = tuple((error.headers or {}).items())
        return ApiError(error.status_code, f"no route for {request.method} on this path", headers=headers)
    # the web server logs the exception
    return ApiError(500, "internal error: see the console's log for details")


def _response_timeout_s(path: str) -> float:
    """Return how long to wait for the gateway. Giving up cancels its work, so a retry would fail too."""
    if path.startswith("restore"):
        return BACKUP_TIMEOUT_S
    return RESPONSE_TIMEOUT_S + (FORMS_TIMEOUT_S if path == "config/forms" else 0)
