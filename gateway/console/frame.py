"""Renders templates inside the frame that all pages share."""

from __future__ import annotations

import datetime
import gzip
import logging
import secrets
from collections.abc import Callable, Iterable
from typing import Any, Final
from zoneinfo import ZoneInfo

import jinja2
from markupsafe import Markup
from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response

from gateway.api.management.tags.tag_image import TagImage, format_value
from gateway.api.request import ApiError
from gateway.console.named_entries import named_entries
from gateway.console.page import FAILED_PANEL, FilledPanel, Page
from gateway.console.parts import Parts
from gateway.console.policy import content_policy
from gateway.console.responses import COMPRESSED_ABOVE
from gateway.console.static_files import StaticFiles
from gateway.console.visitors import Visitor
from gateway.core.formatting import exact
from gateway.core.shown_state import state_version

_log = logging.getLogger("gateway.console")

THEMES: Final = frozenset({"light", "dark"})  # any other value follows the system theme
# The headings of the menu, each with the lowest `Page.order` that it covers.
_MENU_GROUPS: Final = ((60, "Gateway"), (46, "Setup"))
_FIRST_MENU_GROUP: Final = "Plant"


@jinja2.pass_context
def _render_panel(context: jinja2.runtime.Context, panel: FilledPanel) -> Markup:
    """Render a panel with its own values and those of its page."""
    values = {**context.get_all(), **panel.values}
    try:
        text = context.environment.get_template(panel.template).render(values)
    except Exception:  # noqa: BLE001 - it is logged and shown; the rest of the page is still needed
        _log.exception("cannot render a panel", extra={"feature": panel.feature})
        text = context.environment.get_template(FAILED_PANEL).render(feature=panel.feature)
    return Markup(text)  # noqa: S704 - the template has escaped it


class Frame:
    """Renders page templates with the shared context: menu, theme, user and gateway name."""

    def __init__(self, parts: Parts, static: StaticFiles, image: TagImage) -> None:
        self._static: Final = static
        self._image: Final = image
        self._menu: Final = tuple(page for page in parts.pages if page.menu)
        self.notice = ""  # text shown on the login page
        self.openid_label = ""  # name of the OpenID provider; empty if there is none
        self.has_documents = False
        self.sections: tuple[str, ...] = ()  # the top-level keys of the configuration
        self.restart_pending: tuple[str, ...] = ()  # changed sections that apply at the next start
        # fallback until the tag catalogue has been received
        self.name_of_gateway: Callable[[], str] = lambda: ""
        self._templates: Final = jinja2.Environment(
            loader=jinja2.FileSystemLoader([package / "templates" for package in parts.packages]),
            autoescape=True,
            undefined=jinja2.StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
        )
        self._templates.filters["time"] = self._time
        self._templates.filters["shown"] = lambda value, tag: format_value(replace(tag, decimals=None), value)
        self._templates.filters["exact"] = exact
        self._templates.filters["advice"] = Markup("<gateway-advice>{}</gateway-advice>").format  # advice.js
        self._templates.globals["named_entries"] = named_entries
        self._templates.globals["version_of"] = state_version
        self._templates.globals["render"] = _render_panel

    def render(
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
        """Render a template into a response.

        The template's `base` is the relative URL of the console's root. `?wall`, or a true `wall` in
        `context`, hides the navigation.
        """
        catalogue = self._image.catalogue
        depth = request.url.path.removeprefix(request.scope.get("root_path", "")).count("/") - 1
        base = "../" * depth or "./"
        nonce = secrets.token_urlsafe(16) if makes_styles else ""
        text = self._templates.get_template(template).render(
            {"wall": "wall" in request.query_params, **context},
            nonce=nonce,
            base=base,
            static=f"{base}static/{self._static.version}/",
            path=request.url.path,
            notice=self.notice,
            openid_label=self.openid_label,
            has_documents=self.has_documents,
            restart_pending=self.restart_pending,
            visitor=visitor,
            menu={} if visitor is None else self._menu_of(visitor),
            static_files=self._static,
            catalogue=catalogue,
            theme=theme if (theme := request.cookies.get("theme")) in THEMES else "",
            gateway=self.name_of_gateway() if catalogue is None else catalogue.gateway,
            scripts=scripts,
        )
        body = text.encode()
        fields = {"Cache-Control": "no-store", "Vary": "Accept-Encoding", **dict(headers)}
        if len(body) > COMPRESSED_ABOVE and "gzip" in request.headers.get("accept-encoding", ""):
            body = gzip.compress(body, 6)
            fields["Content-Encoding"] = "gzip"
        if nonce:
            fields["Content-Security-Policy"] = content_policy(style_nonce=nonce)
        return Response(body, code, fields, "text/html; charset=utf-8")

    def error_page(self, request: Request, error: ApiError) -> Response:
        """Render the error page for a rejected request."""
        code = error.problem.status
        context = {"code": code, "reason": error.problem.detail}
        scripts = ("retry.js",) if code == 503 and request.method == "GET" else ()
        if code == 404:
            scripts = ("renamed.js",)
        return self.render(
            request, "refused.html", context, code=code, scripts=scripts, headers=error.headers
        )

    def _menu_of(self, visitor: Visitor) -> dict[str, list[Page]]:
        """Return the pages in the visitor's menu, by heading."""
        groups: dict[str, list[Page]] = {}
        for page in self._menu:
            if visitor.may(page.role) and (not page.section or page.section in self.sections):
                heading = next((name for low, name in _MENU_GROUPS if page.order >= low), _FIRST_MENU_GROUP)
                groups.setdefault(heading, []).append(page)
        return groups

    def _time(self, moment: int | str | None) -> Markup:
        """Format a time in the plant's time zone, with its offset.

        Scripts reformat it if the user chose another zone.
        """
        if not moment:
            return Markup("never")
        zone = "UTC" if self._image.catalogue is None else self._image.catalogue.time_zone
        if isinstance(moment, str):  # RFC 3339
            at = datetime.datetime.fromisoformat(moment).astimezone(ZoneInfo(zone))
        else:
            at = datetime.datetime.fromtimestamp(moment / 1000, ZoneInfo(zone))
        text = at.isoformat(sep=" ", timespec="seconds")
        return Markup('<time data-ms="{}">{}</time>').format(int(at.timestamp() * 1000), text)
