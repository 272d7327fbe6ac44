"""What all pages share: the frame around them, addresses that hold below any prefix, and who looks."""

from __future__ import annotations

import asyncio
import datetime
import gzip
import secrets
import time
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any, Final, TypeAlias
from zoneinfo import ZoneInfo

import jinja2
import msgspec
from markupsafe import Markup
from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response

from gateway.api.management.gateway_link import GatewayGone, GatewayLink
from gateway.api.management.request import Refused
from gateway.api.management.tag_image import TagImage, shown
from gateway.api.management.wire import Reply
from gateway.console.answers import COMPRESSED_ABOVE
from gateway.console.policy import content_policy
from gateway.console.static_files import StaticFiles
from gateway.console.visitors import Visitor, peer_of
from gateway.core.figures import exact

TEMPLATES: Final = Path(__file__).parent / "templates"
GLANCE_S: Final = 1.5  # how old an answer may be that several pages share
THEMES: Final = frozenset({"light", "dark"})  # else as the device has it


class PageRequest(msgspec.Struct, frozen=True, kw_only=True):
    """One request for a page."""

    request: Request
    visitor: Visitor
    gateway: GatewayLink
    image: TagImage

    async def ask(self, method: str, path: str, *, query: str = "", body: bytes = b"") -> Reply:
        """The gateway's answer to this visitor."""
        return await self.gateway.ask(
            method,
            path,
            query=query,
            credential=self.visitor.credential,
            proxy_user=self.visitor.proxy_user,
            peer=peer_of(self.request),
            body=body,
        )

    async def read(self, path: str, *, query: str = "") -> Any:
        """What a route says, as plain data. Raises `Refused` where it refuses."""
        reply = await self.ask("GET", path, query=query)
        found = msgspec.json.decode(reply.body)
        if reply.code >= 400:
            reason = found.get("detail") or found.get("title", "")
            raise Refused(reply.code, reason, headers=later_of(reply))
        return found

    async def glance(self, path: str) -> Any:
        """As `read`, where the answer is the same for everybody: however many look, it is asked for once."""
        known, now = self.gateway.glances.get(path), time.monotonic()
        if known is None or now - known[0] > GLANCE_S:
            known = self.gateway.glances[path] = now, asyncio.ensure_future(self.read(path))
        try:
            return await asyncio.shield(known[1])
        except (GatewayGone, Refused):
            self.gateway.glances.pop(path, None)
            raise


Show: TypeAlias = Callable[[PageRequest], Awaitable[dict[str, Any]]]
"""Works out what the template of a page needs."""


class Page(msgspec.Struct, frozen=True, kw_only=True):
    """One page. It is in the menu where it has a title there."""

    path: str
    template: str
    show: Show
    role: str = "viewer"
    menu: str = ""
    scripts: tuple[str, ...] = ()  # besides what all pages have
    makes_styles: bool = False  # its scripts do
    is_of_documents: bool = False  # in the menu only where the configuration has some


class Frame:
    """Fills templates."""

    def __init__(self, static: StaticFiles, image: TagImage) -> None:
        self._static: Final = static
        self._image: Final = image
        self._menu: tuple[Page, ...] = ()
        self.notice = ""  # before people log in
        self.openid_label = ""  # with whom else they can
        self.has_documents = False
        self.restart_pending: tuple[str, ...] = ()  # changed sections that apply at the next start
        self.name_of_gateway: Callable[[], str] = str  # before anybody looks at tags
        self._templates: Final = jinja2.Environment(
            loader=jinja2.FileSystemLoader(TEMPLATES),
            autoescape=True,
            undefined=jinja2.StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
        )
        self._templates.filters["time"] = self._time
        self._templates.filters["shown"] = lambda value, tag: shown(replace(tag, decimals=None), value)
        self._templates.filters["exact"] = exact

    def set_menu(self, pages: tuple[Page, ...]) -> None:
        """In this order."""
        self._menu = tuple(page for page in pages if page.menu)

    def fill(
        self,
        request: Request,
        template: str,
        context: dict[str, Any],
        *,
        visitor: Visitor | None = None,
        code: int = 200,
        scripts: tuple[str, ...] = (),
        makes_styles: bool = False,
        headers: Iterable[tuple[str, str]] = (),
    ) -> Response:
        """The page. `base` leads to the console's first page from wherever this one is."""
        catalogue = self._image.catalogue
        depth = request.url.path.removeprefix(request.scope.get("root_path", "")).count("/") - 1
        base = "../" * depth or "./"
        nonce = secrets.token_urlsafe(16) if makes_styles else ""
        text = self._templates.get_template(template).render(
            nonce=nonce,
            base=base,
            static=f"{base}static/{self._static.version}/",
            path=request.url.path,
            notice=self.notice,
            openid_label=self.openid_label,
            has_documents=self.has_documents,
            restart_pending=self.restart_pending,
            visitor=visitor,
            menu=[
                page
                for page in self._menu
                if visitor is not None
                and visitor.may(page.role)
                and (self.has_documents or not page.is_of_documents)
            ],
            catalogue=catalogue,
            theme=theme if (theme := request.cookies.get("theme")) in THEMES else "",
            gateway=self.name_of_gateway() if catalogue is None else catalogue.gateway,
            scripts=scripts,
            **context,
        )
        body = text.encode()
        fields = {"Cache-Control": "no-store", "Vary": "Accept-Encoding", **dict(headers)}
        if len(body) > COMPRESSED_ABOVE and "gzip" in request.headers.get("accept-encoding", ""):
            body = gzip.compress(body, 6)
            fields["Content-Encoding"] = "gzip"
        if nonce:
            fields["Content-Security-Policy"] = content_policy(style_nonce=nonce)
        return Response(body, code, fields, "text/html; charset=utf-8")

    def refusal(self, request: Request, refused: Refused) -> Response:
        """The page that says why there is no other."""
        code = refused.problem.status
        context = {"code": code, "reason": refused.problem.detail}
        return self.fill(request, "refused.html", context, code=code, headers=refused.headers)

    def _time(self, moment: int | str | None) -> Markup:
        """In the plant's zone, with its offset. Scripts write it anew for who chose another zone."""
        if not moment:
            return Markup("never")
        zone = "UTC" if self._image.catalogue is None else self._image.catalogue.time_zone
        if isinstance(moment, str):  # RFC 3339
            at = datetime.datetime.fromisoformat(moment).astimezone(ZoneInfo(zone))
        else:
            at = datetime.datetime.fromtimestamp(moment / 1000, ZoneInfo(zone))
        text = at.isoformat(sep=" ", timespec="seconds")
        return Markup('<time data-ms="{}">{}</time>').format(int(at.timestamp() * 1000), text)


def later_of(reply: Reply) -> tuple[tuple[str, str], ...]:
    """When to try again, where the gateway has said so."""
    return tuple([one for one in reply.headers if one[0] == "Retry-After"])
