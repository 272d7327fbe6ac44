"""The declaration of a route: its handler, who may call it, and where it is served."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.api.request import ApiError, Listener, Request, Response
from gateway.api.unknown_keys import UnknownKeys
from gateway.core.role import Role

ANYBODY: Final = None
"""The role of a route that needs no login."""


@runtime_checkable
class Upload(Protocol):
    """Receives a request body in chunks, so that it may be larger than memory."""

    def add(self, data: bytes, resume: Callable[[], None]) -> bool:
        """Accept a chunk. Return False to pause the client until `resume` is called."""
        ...

    async def finish(self) -> Response:
        """Return the response after the last chunk. Raises `ApiError`."""
        ...

    def abort(self) -> None:
        """Discard the received chunks, because the client has disconnected."""
        ...


Handler: TypeAlias = Callable[[Request], Response | Awaitable[Response] | Upload]
"""A route handler, which returns the response or raises `ApiError`.

If the client disconnects, a returned future is cancelled. A coroutine is cancelled on `/api/v1`, and runs to
completion on `/v1`.
"""


def check_response(result: object) -> Response:
    """Return the result of a handler. Raises `TypeError` if it is not a response."""
    if not isinstance(result, Response):
        raise TypeError(f"the route returned {type(result).__name__}, expected a Response")
    return result


class Route(msgspec.Struct, frozen=True, kw_only=True):
    """One HTTP method on one path. `{name}` in the path is a variable; a final `{name*}` matches the rest."""

    method: str
    path: str  # relative to `/api/v1` and `/v1`
    role: Role | None  # the minimum role required, or `ANYBODY`
    handle: Handler
    summary: str  # one sentence, for OpenAPI
    served: Listener = Listener.API

    # Types, for OpenAPI
    query: type | None = None  # a Struct with a field for each parameter
    body: type | None = None
    gives: Any = None  # type of the success response body, or a union with None
    refuses_with: type | None = None  # type of an error body that may replace problem details
    messages: tuple[type, type] | None = None  # WebSocket message types: from the client, and to it

    unknown_keys: UnknownKeys = UnknownKeys.AS_IN_BODY  # of `body`, on `/api/v1`

    # Exceptions to the role, on `/api/v1`
    for_locked: bool = False  # a locked session may call it; the handler gives it no plant data
    for_displays: bool = False  # a display may call it, although it is not a GET
    reads_documents: bool = False  # the handler also requires `Caller.reads_documents`, and audits the call

    # On `/v1`
    v1_path: str = ""  # the full path, if it is not `/v1` followed by `path`
    allows_head: bool = True  # a GET route also handles HEAD
    # a client that closes its sending side counts as disconnected, and gets no response
    is_slow: bool = False
    body_bytes_max: int = 0  # on the HTTP service; the control socket has its own limit
    takes_upload: bool = False  # the handler is called before the body arrives, and returns an `Upload`

    def __post_init__(self) -> None:
        if self.role is not ANYBODY and not isinstance(self.role, Role):
            raise TypeError(f"{self}: found the role {self.role!r}, expected a Role or ANYBODY")
        if Listener.NETWORK in self.served and self.role not in {ANYBODY, Role.VIEWER}:
            raise TypeError(f"{self} requires a role above viewer, but Listener.NETWORK has no login")

    def __str__(self) -> str:
        return f"{self.method} {self.path}"


class Fallback(msgspec.Struct, frozen=True):
    """Produces the error for a request for `prefix`, or below it, that matches no route on `/v1`.

    It cannot serve requests.
    """

    prefix: str  # `/v1/NAME`
    explain: Callable[[Request], ApiError]
