"""The declaration of a route: what it is, who may call it, and where it is served."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.api.request import Answer, Listener, Refused, Request
from gateway.core.role import Role

ANYBODY: Final = None
"""The role of a route that needs no login."""


@runtime_checkable
class Upload(Protocol):
    """Receives a request body piece by piece, so that it may be larger than memory."""

    def add(self, data: bytes, resume: Callable[[], None]) -> bool:
        """Take a piece. Return False to pause the client until `resume` is called."""
        ...

    async def finish(self) -> Answer:
        """Return the response after the last piece. Raises `Refused`."""
        ...

    def abort(self) -> None:
        """Discard the pieces, because the client has left."""
        ...


Handler: TypeAlias = Callable[[Request], Answer | Awaitable[Answer] | Upload]
"""Returns the response, or raises `Refused`.

If the client leaves, a returned future is cancelled. A coroutine is cancelled on `/api/v1`, and runs to its
end on `/v1`.
"""


def checked_answer(result: object) -> Answer:
    """Return the result of a handler. Raises `TypeError` if it is not a response."""
    if not isinstance(result, Answer):
        raise TypeError(f"the route returned {type(result).__name__}, expected an Answer")
    return result


class Route(msgspec.Struct, frozen=True, kw_only=True):
    """One method of one path. `{name}` in the path is a variable; `{name*}` at its end takes the rest."""

    method: str
    path: str  # after `/api/v1` and `/v1`
    role: Role | None  # the lowest that may call it, or `ANYBODY`
    handle: Handler
    summary: str  # one sentence, for OpenAPI
    served: Listener = Listener.API

    # Types, for OpenAPI
    query: type | None = None  # a Struct with a field for each parameter
    body: type | None = None
    gives: Any = None  # the body of a success: a type, or a union with None
    refuses_with: type | None = None  # a body that an error may have instead of problem details
    messages: tuple[type, type] | None = None  # of a WebSocket: from the client, and to it

    # Exceptions to the role, on `/api/v1`
    for_locked: bool = False  # a locked session may call it; the handler gives it no plant data
    for_displays: bool = False  # a display may call it, although it is not a GET
    reads_documents: bool = False  # the handler also requires `Caller.reads_documents`, and audits the call

    # On `/v1`
    v1_path: str = ""  # the whole path, if it is not `/v1` and `path`
    allows_head: bool = True  # a GET route also answers HEAD
    is_slow: bool = False  # a client that closes its sending side has left, and gets no response
    body_bytes_max: int = 0  # on the HTTP service; the control socket has a limit of its own
    takes_upload: bool = False  # the handler is called before the body arrives, and returns an `Upload`

    def __post_init__(self) -> None:
        if self.role is not ANYBODY and not isinstance(self.role, Role):
            raise TypeError(f"{self}: found the role {self.role!r}, expected a Role or ANYBODY")
        if Listener.NETWORK in self.served and self.role not in {ANYBODY, Role.VIEWER}:
            raise TypeError(f"{self} needs more than a viewer, but Listener.NETWORK has no login")

    def __str__(self) -> str:
        return f"{self.method} {self.path}"


class Fallback(msgspec.Struct, frozen=True):
    """Explains why a request for `prefix`, or below it, matches no route on `/v1`. It cannot serve one."""

    prefix: str  # `/v1/NAME`
    explain: Callable[[Request], Refused]
