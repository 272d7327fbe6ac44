"""Building blocks for route handlers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route_table import V1
from gateway.config.features import features

SOCKET_ONLY: Final = "changes are only accepted through the socket `control` in the state directory"
_ALWAYS_THERE: Final = ("/healthz", "/livez", "/metrics", "/v1/points", "/v1/status", "/v1/history")


@contextlib.contextmanager
def bad_request() -> Iterator[None]:
    """Convert a `ValueError` into an error response with status 400."""
    try:
        yield
    except ValueError as error:
        raise Refused(400, str(error)) from None


def called_back(start: Callable[..., object]) -> asyncio.Future[Answer]:
    """Call `start(done=, refused=)` and return a future for the response.

    `start` passes a struct to `done`, or a status and a reason to `refused`.
    """
    future: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
    start(
        done=lambda result: settle(future, answer(result)),
        refused=lambda status, reason: settle(future, Refused(status, reason)),
    )
    return future


def settle(future: asyncio.Future[Answer], outcome: Answer | BaseException) -> None:
    """Complete the future, unless it was cancelled because the client disconnected."""
    if future.done():
        return
    if isinstance(outcome, Answer):
        future.set_result(outcome)
    else:
        future.set_exception(outcome)


def not_served(request: Request) -> Refused:
    """Return the error for an unknown `/v1` path, including paths of services that the site does not
    configure.

    The command line recognises it by the status 405, or by its first words.
    """
    if request.method not in {"GET", "HEAD"}:
        return not_allowed(f"{request.method} is not allowed here, expected GET", "GET, HEAD")
    path = request.path if request.listener in Listener.V1 else V1 + request.path
    unconditional = [
        prefix
        for feature in features().usable
        if not feature.declared.sections
        for prefix in feature.declared.routes
        if prefix.startswith(V1)
    ]
    known_paths = ", ".join((*_ALWAYS_THERE, *unconditional, "/v1/links/NAME/frames"))
    return Refused(404, f"nothing at {path}; available paths: {known_paths}")


def not_allowed(reason: str, allowed: str) -> Refused:
    """Return an error with status 405. `allowed` is the value of its `Allow` header."""
    return Refused(405, reason, headers=(("Allow", allowed),))


def explain_list(request: Request, path: str) -> Refused:
    """Return the fallback error for a `path` that allows GET on all listeners and PUT only on the control
    socket.
    """
    if request.path != path:
        return Refused(404, f"nothing at {request.path}, expected {path}")
    if request.method != "PUT":
        return not_allowed(f"found {request.method}, expected GET or PUT", "GET, HEAD, PUT")
    return Refused(403, SOCKET_ONLY)
