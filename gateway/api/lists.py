"""Lists that people see, and whose entries they change by hand: `GET` and `PUT` of one path."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol, TypeVar

import msgspec

from gateway.api.answers import Pending, Response, refusal

Request_contra = TypeVar("Request_contra", contravariant=True)


class ChangeableList(Protocol[Request_contra]):
    """Who knows the entries."""

    def listed(self) -> msgspec.Struct:
        """As they are now."""
        ...

    def execute(
        self, request: Request_contra, *, done: Callable[[Any], None], refused: Callable[[int, str], None]
    ) -> None:
        """Calls back exactly one, once it is done."""
        ...


def answer_list(
    source: ChangeableList[Request_contra],
    read: Callable[..., Request_contra],
    *,
    method: bytes,
    path: str,
    expected: str,
    query: str,
    who: str,
    is_brief: bool = True,
) -> Response | Pending:
    """The answer to a request for `expected`. `who` may change something; empty for who may only look.

    `read(query, who=…)` says what is wanted, or raises ValueError for people. `is_brief`: see `Pending`.
    """
    if path != expected:
        return refusal(404, f"nothing at {path}, expected {expected}")
    if method in {b"GET", b"HEAD"}:
        return Response(200, msgspec.json.encode(source.listed()))
    if method != b"PUT":
        return not_allowed(method)
    if not who:
        return refusal(403, "who changes things comes by the socket `control` in the state directory")
    try:
        request = read(query, who=who)
    except ValueError as error:
        return refusal(400, str(error))
    pending = Pending(is_brief=is_brief)
    source.execute(
        request,
        done=lambda found: pending.answer(Response(200, msgspec.json.encode(found))),
        refused=lambda code, why: pending.answer(refusal(code, why)),
    )
    return pending


def not_allowed(method: bytes) -> Response:
    """For any other method than these two."""
    return refusal(405, f"found {method.decode('ascii')}, expected GET or PUT", ("Allow", "GET, HEAD, PUT"))
