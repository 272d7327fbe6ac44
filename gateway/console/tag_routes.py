"""The tag routes of the API.

The console serves them from its own cache, so they put no load on the gateway.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec
from starlette.requests import HTTPConnection
from starlette.responses import Response

from gateway.api.management.router import Router
from gateway.api.management.tags.tag_image import Row, TagImage, format_value
from gateway.api.request import ApiError, Caller, Request, json_response
from gateway.api.request import Response as Answer
from gateway.api.route import Route
from gateway.console.live import TabSubscription, TabUpdate
from gateway.console.tag_list import TagQuery, find_tags
from gateway.console.visitors import Visitor, api_path
from gateway.core.role import Role


class TagView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A tag with its current value. If there is no value, `value` is null and `quality` gives the reason."""

    name: str  # device/tag
    # always present; identifies the tag in the live stream, see `catalogue`
    number: int | msgspec.UnsetType = msgspec.UNSET
    value: Any = msgspec.field(default=msgspec.UNSET)  # always present, even if null
    text: str = ""  # the value as the console displays it
    unit: str = ""
    quality: str = msgspec.field(default="")
    time: int = 0  # timestamp of the value, in ms since 1970; 0 if never read
    description: str = ""
    type: str = ""
    link: str = ""
    writable: bool = False
    low: float | None = None
    high: float | None = None


class TagList(msgspec.Struct, frozen=True, kw_only=True):
    """One page of the matching tags. Use `from` to request the next page."""

    now: int  # the gateway's time, in ms since 1970
    count: int  # total number of matching tags
    catalogue: int  # the catalogue that the tag numbers refer to; it changes with the configuration
    tags: list[TagView]


class TagRoutes:
    """Serves `GET /tags` and `GET /tags/DEVICE/TAG`, and declares the `/live` WebSocket."""

    def __init__(self, image: TagImage) -> None:
        self._image: Final = image
        self.routes: Final = (
            Route(
                method="GET",
                path="/tags",
                role=Role.VIEWER,
                handle=self._list,
                summary="List tags with their latest values, with search, sorting and pagination.",
                query=TagQuery,
                gives=TagList,
            ),
            Route(
                method="GET",
                path="/tags/{device}/{tag}",
                role=Role.VIEWER,
                handle=self._show,
                summary="Get one tag with its latest value.",
                gives=TagView,
            ),
            Route(
                method="GET",
                path="/live",
                role=Role.VIEWER,
                handle=self._require_upgrade,
                summary="Open a WebSocket that sends tag changes every second.",
                messages=(TabSubscription, TabUpdate),
            ),
        )
        self._router: Final = Router(self.routes)

    def serves(self, path: str) -> bool:
        """Return whether these routes handle `path`, which is relative to `/api/v1`."""
        return path in {"tags", "live"} or path.startswith("tags/")

    async def serve(self, request: HTTPConnection, visitor: Visitor | None) -> Response:
        """Handle a request with the same authorisation and routing as the gateway's own API."""
        caller = Caller() if visitor is None else Caller(name=visitor.name, role=Role.of(visitor.role))
        api_request = Request(
            caller=caller,
            method=request.scope["method"],
            path=api_path(request),
            query=request.url.query,
        )
        response = await self._router.respond(api_request)
        return Response(response.body, response.code, dict(response.headers), response.content_type)

    async def _list(self, request: Request) -> Answer:
        self._require_live()
        page = find_tags(self._image, request.fields(TagQuery))
        return json_response(
            TagList(
                now=self._image.now_ms,
                count=page.count,
                catalogue=0 if self._image.catalogue is None else self._image.catalogue.number,
                tags=[view_of(row) for row in page.rows],
            )
        )

    async def _show(self, request: Request) -> Answer:
        self._require_live()
        name = "{device}/{tag}".format_map(request.variables)
        row = self._image.find(name)
        if row is None:
            raise ApiError(404, f"unknown tag {name}")
        return json_response(view_of(row))

    async def _require_upgrade(self, _request: Request) -> Answer:
        """Reject a plain HTTP request to `/live` with 426. `gateway.console.live` serves the WebSocket."""
        headers = (("Upgrade", "websocket"), ("Connection", "Upgrade"))
        raise ApiError(426, "expected a WebSocket, such as wss://GATEWAY:8443/api/v1/live", headers=headers)

    def _require_live(self) -> None:
        """Fail with 503 unless values are live, so that a stale value is never served as a current one."""
        if not self._image.is_live:
            raise ApiError(503, "no live values from the gateway", headers=(("Retry-After", "2"),))


def view_of(row: Row) -> TagView:
    """Convert a row to its API representation."""
    tag = row.tag
    return TagView(
        name=row.name,
        number=row.number,
        value=row.value,
        text=format_value(row.tag, row.value),
        unit=tag.unit,
        quality=row.quality_text,
        time=row.time_ms,
        description=tag.description,
        type=tag.type,
        link=row.group.link,
        writable=tag.writable,
        low=tag.low,
        high=tag.high,
    )
