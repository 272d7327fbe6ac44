"""Pages and panels, as the console and the features declare them."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final, Literal, TypeAlias, TypeVar
from urllib.parse import urlencode

import msgspec
from starlette.requests import Request

from gateway.aio.tasks.cancellation import is_cancelling
from gateway.api.management.gateway_link import GatewayLink, GatewayUnavailableError
from gateway.api.management.tags.tag_image import TagImage
from gateway.api.management.wire import Reply
from gateway.api.request import ApiError, Caller
from gateway.api.request import Request as ApiRequest
from gateway.console.visitors import Visitor, client_address

_log = logging.getLogger("gateway.console")
T = TypeVar("T")

SHARED_RESPONSE_TTL_S: Final = 1.5  # maximum age of a cached response that pages share
# Limit (Console): Time for a feature to fill a panel, or to decide whether the System page lists its page.
# Beyond: The page is shown without that part, and the error is logged.
PART_TIMEOUT_S: Final = 20.0
FAILED_PANEL: Final = "failed_panel.html"
_FAILED: Final = "The feature {} failed."
_PAGE_ERRORS: Final = frozenset({401, 429, 503})  # these concern the whole page, not one panel

Slot: TypeAlias = Literal[
    "device-actions",
    "overview",
    "overview-figures",
    "tag-notices",
    "tag-details",
    "tag-actions",
    "tag-status",
    "tag-warnings",
    "trend-actions",
    "uplink-details",
]
"""The slots on the console's pages to which features can add panels."""


class FilledPanel(msgspec.Struct, frozen=True):
    """The template of a panel with its values. `{{ render(panel) }}` shows it."""

    feature: str
    template: str
    values: dict[str, Any]


class PageRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for a page, with the visitor and access to the gateway and the tag values."""

    request: Request
    visitor: Visitor
    gateway: GatewayLink
    image: TagImage
    panels: tuple[tuple[str, Panel], ...] = ()  # each with the name of its feature
    sections: tuple[str, ...] = ()  # the top-level keys of the configuration

    def fields(self, kind: type[T]) -> T:
        """Decode the query parameters as `kind`, without the layout's `wall`. Raises `ApiError`."""
        query = urlencode([item for item in self.request.query_params.multi_items() if item[0] != "wall"])
        return ApiRequest(caller=Caller(), method="GET", path="", query=query).fields(kind)

    async def fill(self, slot: Slot) -> list[FilledPanel]:
        """Return the panels that features add to this slot."""
        panels = [self._fill(feature, panel) for feature, panel in self.panels if panel.slot == slot]
        return await asyncio.gather(*panels)

    async def _fill(self, feature: str, panel: Panel) -> FilledPanel:
        try:
            async with asyncio.timeout(PART_TIMEOUT_S):
                return FilledPanel(feature, panel.template, _checked_values(await panel.show(self)))
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            if _ends_request(error):
                raise
            # A reload can remove the page's subject before the console has the new list of tags.
            is_gone = isinstance(error, ApiError) and error.problem.status == 404
            _log.error(
                "cannot fill a panel", exc_info=not is_gone, extra={"feature": feature, "reason": error}
            )
            return FilledPanel(
                feature, FAILED_PANEL, {"feature": feature, "headline": _FAILED.format(feature)}
            )

    async def is_listed(self, page: Page) -> bool:
        """Return whether the System page lists `page`. It does not if `is_shown` fails."""
        if page.system is None or not self.visitor.may(page.role):
            return False
        try:
            async with asyncio.timeout(PART_TIMEOUT_S):
                return page.system.is_shown is None or await page.system.is_shown(self)
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            if _ends_request(error):
                raise
            _log.exception("cannot decide whether to list a page", extra={"page": page.path})
            return False

    async def call_api(self, method: str, path: str, *, query: str = "", body: bytes = b"") -> Reply:
        """Send an API request to the gateway with this visitor's credentials, and return the reply."""
        return await self.gateway.request(
            method,
            path,
            query=query,
            credential=self.visitor.credential,
            proxy_user=self.visitor.proxy_user,
            peer=client_address(self.request),
            body=body,
        )

    async def read(self, path: str, *, query: str = "") -> Any:
        """GET an API route and return the decoded JSON. Raises `ApiError` if the request is rejected."""
        reply = await self.call_api("GET", path, query=query)
        decoded = msgspec.json.decode(reply.body)
        if reply.code >= 400:
            reason = decoded.get("detail") or decoded.get("title", "")
            raise ApiError(reply.code, reason, headers=retry_after_headers(reply))
        return decoded

    async def glance(self, path: str) -> Any:
        """Like `read`, but briefly cached and shared by all visitors.

        Use it only for responses that are the same for everyone.
        """
        cached, now = self.gateway.glances.get(path), time.monotonic()
        if cached is None or now - cached[0] > SHARED_RESPONSE_TTL_S:
            cached = self.gateway.glances[path] = now, asyncio.ensure_future(self.read(path))
        try:
            return await asyncio.shield(cached[1])
        except (GatewayUnavailableError, ApiError):
            self.gateway.glances.pop(path, None)
            raise


Show: TypeAlias = Callable[[PageRequest], Awaitable[dict[str, Any]]]
"""A coroutine function that returns the values for a template."""


class SystemEntry(msgspec.Struct, frozen=True):
    """A page's entry on the System page."""

    title: str
    text: str
    is_shown: Callable[[PageRequest], Awaitable[bool]] | None = None  # None: always listed


class Page(msgspec.Struct, frozen=True, kw_only=True):
    """A console page. `template` and `scripts` are in its package, under `templates` and `static`."""

    path: str
    template: str
    show: Show
    role: str = "viewer"
    menu: str = ""  # its title in the menu; empty: not in the menu
    icon: str = ""  # its icon in the menu, a name from `static/icons.css`; empty: a neutral one
    section: str = ""  # if set, the page is in the menu only if the configuration has this section
    system: SystemEntry | None = None
    order: int = 45  # its position in the menu or on the System page
    scripts: tuple[str, ...] = ()  # in addition to the scripts that all pages load
    makes_styles: bool = False  # its scripts create style elements


class Panel(msgspec.Struct, frozen=True, kw_only=True):
    """A feature's part of one of the console's pages.

    In the `overview` slot, the value `headline` is a sentence about a problem, and `advice` is a sentence
    that replaces "Everything works."
    """

    slot: Slot
    template: str
    show: Show


def _checked_values(values: object) -> dict[str, Any]:
    """Return the result of a panel's `show`. Raises `TypeError` if it would break the page."""
    if not isinstance(values, dict):
        raise TypeError(f"show returned {type(values).__name__}, expected a dict")
    for key in ("headline", "advice"):
        if not isinstance(values.get(key) or "", str):
            raise TypeError(f"{key} must be a string")
    return values


def _ends_request(error: BaseException) -> bool:
    """Return whether an error in one part of a page concerns the whole request."""
    if isinstance(error, asyncio.CancelledError):
        return is_cancelling()
    return isinstance(error, GatewayUnavailableError) or (
        isinstance(error, ApiError) and error.problem.status in _PAGE_ERRORS
    )


def retry_after_headers(reply: Reply) -> tuple[tuple[str, str], ...]:
    """Return the Retry-After header of a reply, if it has one."""
    return tuple([header for header in reply.headers if header[0] == "Retry-After"])
