"""Serves the manual, as built by `script/manual`, under /help."""

from __future__ import annotations

import asyncio
import gzip
import hashlib
from pathlib import Path
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from gateway.api.request import ApiError
from gateway.console.frame import Frame
from gateway.console.login_pages import redirect_to_login
from gateway.console.policy import HELP_POLICY, PICTURE_POLICY
from gateway.console.visitors import Visitors

_PACKAGE: Final = Path(__file__).parents[1]
SITES: Final = (_PACKAGE / "share/manual", _PACKAGE.parent / "build/manual")  # installed, or in a checkout
_MEDIA_TYPES: Final = {
    ".html": "text/html",
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
    ".webp": "image/webp",
    ".png": "image/png",
    ".jpg": "image/jpeg",
}


class HelpPages:
    """Serves the site's files to logged-in users. They are read on demand, and not kept in memory."""

    def __init__(self, frame: Frame, visitors: Visitors) -> None:
        self._frame: Final = frame
        self._visitors: Final = visitors

    def routes(self) -> tuple[Route, ...]:
        """Return the routes. `/help?topic=TOPIC` redirects to the section for a form or a field."""
        return Route("/help", self._serve), Route("/help/{name:path}", self._serve)

    async def _serve(self, request: Request) -> Response:
        visitor = await self._visitors.find(request)
        if visitor is None:
            return redirect_to_login(request)
        site = next((site for site in SITES if (site / "index.html").is_file()), None)
        if site is None:
            return self._frame.render(request, "help_missing.html", {}, visitor=visitor)
        respond = _send_file if "name" in request.path_params else _redirect_to_topic
        return await asyncio.to_thread(respond, site, request)


def _redirect_to_topic(site: Path, request: Request) -> Response:
    urls = msgspec.json.decode((site / "topics.json").read_bytes(), type=dict[str, str])
    topic = request.query_params.get("topic", "")
    url = urls.get(topic) or urls.get(topic.partition("/")[0], "index.html")
    return RedirectResponse(f"help/{url}", 303)  # relative, because a proxy may add a prefix


def _send_file(site: Path, request: Request) -> Response:
    name = request.path_params["name"] or "index.html"
    path = site
    for part in name.split("/"):  # comparing with directory entries keeps the path inside the site
        if not path.is_dir() or part not in {entry.name for entry in path.iterdir()}:
            raise ApiError(404, f"the manual has no page {name:.200}")
        path /= part
    if path.suffix not in _MEDIA_TYPES:
        raise ApiError(404, f"the manual has no page {name:.200}")
    body, media_type = path.read_bytes(), _MEDIA_TYPES[path.suffix]
    headers = {
        "Content-Security-Policy": PICTURE_POLICY if media_type.startswith("image/") else HELP_POLICY,
        "Cache-Control": "private, no-cache",
        "ETag": f'W/"{hashlib.sha256(body).hexdigest()[:16]}"',
        "Vary": "Accept-Encoding",
    }
    if request.headers.get("if-none-match") == headers["ETag"]:
        return Response(None, 304, headers)
    if media_type.startswith("text/") and "gzip" in request.headers.get("accept-encoding", ""):
        body, headers["Content-Encoding"] = gzip.compress(body, 4), "gzip"
    return Response(body, 200, headers, media_type)
