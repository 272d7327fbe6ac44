"""`/links/NAME/frames`: the traffic of one link, recorded on request.

`PUT …?for=60s` records frames for that long (at most 10 minutes; 0s stops it), and `GET …?since=N` reads
them. It is not served to other machines without a login, because it costs CPU time and reveals what is sent
to devices.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import parse_qs

import msgspec

from gateway.api.handlers import bad_request, not_allowed, not_served
from gateway.api.query import parse_duration_parameter
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Fallback, Route
from gateway.core.frames import WATCH_MAX_NS
from gateway.core.role import Role
from gateway.pipeline.views.source import Frames, StatusSource

_PATH: Final = re.compile(r"/v1/links/[^/]+/frames")
_SERVED: Final = Listener.API | Listener.SOCKET | Listener.LOOPBACK


class FramesQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Query parameters for reading recorded frames."""

    since: int = 0  # return only frames with a higher number


class WatchQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Query parameters for recording frames."""

    duration: str = msgspec.field(default="60s", name="for")  # 0s stops the recording


def frame_routes(source: StatusSource) -> tuple[Route | Fallback, ...]:
    """Return the routes that record and read a link's frames."""

    def read(request: Request) -> Response:
        link, since = request.variables["link"], _parameter(request, "since", "0")
        if not since.isascii() or not since.isdigit() or len(since) > 19:
            raise ApiError(400, f"since: found {since!r}, expected a frame number (an integer)")
        return _frames_response(link, source.frames(link, int(since)))

    def record(request: Request) -> Response:
        link, duration = request.variables["link"], _parameter(request, "for", WatchQuery().duration)
        with bad_request():
            for_ns = 0 if duration in {"0", "0s"} else parse_duration_parameter("for", duration)
        if for_ns > WATCH_MAX_NS:
            raise ApiError(400, f"for: found {duration}, expected at most {WATCH_MAX_NS // 60_000_000_000}m")
        return _frames_response(link, source.watch_frames(link, for_ns))

    return (
        Route(
            method="GET",
            path="/links/{link}/frames",
            role=Role.ENGINEER,
            handle=read,
            summary="Get the frames that were recorded on a link.",
            served=_SERVED,
            query=FramesQuery,
            gives=Frames,
        ),
        Route(
            method="PUT",
            path="/links/{link}/frames",
            role=Role.ENGINEER,
            handle=record,
            summary="Record the frames of a link for a limited time.",
            served=_SERVED,
            query=WatchQuery,
            gives=Frames,
        ),
        Fallback("/v1/links", _fallback_error),
    )


def _fallback_error(request: Request) -> ApiError:
    if not _PATH.fullmatch(request.path):
        return not_served(request)
    if request.method not in {"GET", "HEAD", "PUT"}:
        return not_allowed(f"{request.method} is not allowed here, expected GET or PUT", "GET, HEAD, PUT")
    return ApiError(403, "the frames of a link are only available locally, at 127.0.0.1")


def _parameter(request: Request, name: str, default: str) -> str:
    """Return the value of the route's only query parameter, and reject any other."""
    fields = parse_qs(request.form(), keep_blank_values=True)
    if unknown := sorted(set(fields) - {name}):
        raise ApiError(400, f"unknown parameter {unknown[0]!r}, expected {name}")
    return fields.get(name, [default])[-1]


def _frames_response(link: str, frames: Frames | None) -> Response:
    if frames is None:
        raise ApiError(404, f"no link {link!r} with frames; /v1/status lists all links")
    return json_response(frames)
