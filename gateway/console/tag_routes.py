"""What the console answers of the API by itself, from its newest values: that costs the gateway nothing."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from starlette.requests import HTTPConnection
from starlette.responses import Response

from gateway.api.management.router import Router
from gateway.api.management.tag_image import Row, TagImage
from gateway.api.request import Answer, Caller, Refused, Request, answer
from gateway.api.route import Route
from gateway.console.live import TabSubscription, TabUpdate
from gateway.console.tag_list import TagQuery, find_tags
from gateway.console.visitors import Visitor, api_path
from gateway.core.role import Role


class TagView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One tag now. `value` is null where there is none: quality says why."""

    name: str  # device/tag
    number: int | msgspec.UnsetType = msgspec.UNSET  # always there: in the live stream, see `catalogue`
    value: Any = msgspec.field(default=msgspec.UNSET)  # always there: null is a value
    text: str = ""  # as pages show it
    unit: str = ""
    quality: str = msgspec.field(default="")
    time: int = 0  # of the value, in ms since 1970; 0: never read
    description: str = ""
    type: str = ""
    link: str = ""
    writable: bool = False
    low: float | None = None
    high: float | None = None


class TagList(msgspec.Struct, frozen=True, kw_only=True):
    """Some of the tags that fit. Ask with `from` for the next ones."""

    now: int  # the gateway's clock, in ms since 1970
    count: int  # of all that fit
    catalogue: int  # to which the numbers of tags belong; another configuration has another
    tags: list[TagView]


class TagRoutes:
    """`GET /tags`, `GET /tags/DEVICE/TAG`, and what to know of the WebSocket `/live`."""

    def __init__(self, image: TagImage) -> None:
        self._image: Final = image
        self.routes: Final = (
            Route(
                method="GET",
                path="/tags",
                role=Role.VIEWER,
                handle=self._list,
                summary="Tags with their newest values: searched, sorted, in pages.",
                query=TagQuery,
                gives=TagList,
            ),
            Route(
                method="GET",
                path="/tags/{device}/{tag}",
                role=Role.VIEWER,
                handle=self._show,
                summary="One tag with its newest value.",
                gives=TagView,
            ),
            Route(
                method="GET",
                path="/live",
                role=Role.VIEWER,
                handle=self._want_socket,
                summary="A WebSocket with what changes of the tags, each second.",
                messages=(TabSubscription, TabUpdate),
            ),
        )
        self._router: Final = Router(self.routes)

    def serves(self, path: str) -> bool:
        """Whether a path behind `/api/v1` is for these."""
        return path in {"tags", "live"} or path.startswith("tags/")

    async def serve(self, request: HTTPConnection, visitor: Visitor | None) -> Response:
        """As the gateway would."""
        caller = Caller() if visitor is None else Caller(name=visitor.name, role=Role.of(visitor.role))
        asked = Request(
            caller=caller,
            method=request.scope["method"],
            path=api_path(request),
            query=request.url.query,
        )
        found = await self._router.answer(asked)
        return Response(found.body, found.code, dict(found.headers), found.content_type)

    async def _list(self, request: Request) -> Answer:
        self._judge()
        found = find_tags(self._image, request.fields(TagQuery))
        return answer(
            TagList(
                now=self._image.now_ms,
                count=found.count,
                catalogue=0 if self._image.catalogue is None else self._image.catalogue.number,
                tags=[view_of(row) for row in found.rows],
            )
        )

    async def _show(self, request: Request) -> Answer:
        self._judge()
        name = "{device}/{tag}".format_map(request.variables)
        row = self._image.find(name)
        if row is None:
            raise Refused(404, f"there is no tag {name}")
        return answer(view_of(row))

    async def _want_socket(self, _request: Request) -> Answer:
        """`gateway.console.live` serves those who open one."""
        headers = (("Upgrade", "websocket"), ("Connection", "Upgrade"))
        raise Refused(426, "expected a WebSocket, such as wss://GATEWAY:8443/api/v1/live", headers=headers)

    def _judge(self) -> None:
        """An old value is never given as a live one."""
        if not self._image.is_live:
            raise Refused(503, "the gateway does not tell any values now", headers=(("Retry-After", "2"),))


def view_of(row: Row) -> TagView:
    """For programs."""
    tag = row.tag
    return TagView(
        name=row.name,
        number=row.number,
        value=row.value,
        text=row.text,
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
