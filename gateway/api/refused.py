"""`/v1/uplinks/refused`: lists, resends or discards the messages that receivers reject.

`GET` lists their topics. `PUT …?do=resend|discard&uplink=NAME&topic=…` is served only on the control socket.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

from gateway.api.handlers import (
    bad_request,
    called_back,
    not_allowed,
    not_served,
)
from gateway.api.query import parameters, printable_of, signed_by
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.pipeline.views.refused import RefusedDone, RefusedList, RefusedRequest

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports
    from gateway.pipeline.delivery.refused_requests import RefusedRequests

PATH: Final = "/v1/uplinks/refused"
_KEYS: Final = ("do", "uplink", "topic", "to", "via", "why", "by")


class RefusedSource(Protocol):
    """The uplink service, as the source of rejected messages."""

    def refused_requests(self) -> RefusedRequests:
        """Return the handler of operators' requests about rejected messages."""
        ...


def refused_routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes for rejected messages."""

    def requests(request: Request) -> RefusedRequests:
        uplinks = ports.service(RefusedSource)
        if uplinks is None:
            raise not_served(request)
        return uplinks.refused_requests()

    def change(request: Request) -> asyncio.Future[Answer]:
        execute = requests(request).execute
        with bad_request():
            return called_back(partial(execute, parse_request(request.query, who=request.caller.name)))

    return (
        Route(
            method="GET",
            path="/uplinks/refused",
            role=Role.VIEWER,
            handle=lambda request: answer(requests(request).topics()),
            summary="List the topics of the messages that receivers have rejected.",
            served=Listener.V1,
            gives=RefusedList,
        ),
        Route(
            method="PUT",
            path="/uplinks/refused",
            role=Role.ENGINEER,
            handle=change,
            summary="Resend or discard rejected messages.",
            served=Listener.SOCKET,
            gives=RefusedDone,
            is_slow=True,
        ),
    )


def explain_refused(request: Request) -> Refused:
    """Return the error for a request for `PATH`, or below it, that matches no route."""
    if request.path != PATH:
        return Refused(404, f"found {request.path}, expected {PATH}")
    if request.method != "PUT":
        return not_allowed("found another method, expected GET or PUT", "GET, PUT")
    return Refused(403, "changes are accepted only over the socket `control` in the state directory")


def parse_request(query: str, *, who: str) -> RefusedRequest:
    """Parse the query of a `PUT` by the user `who`. Raises `ValueError`."""
    fields = parameters(query, _KEYS, repeated=("topic",))
    action, to = printable_of(fields, "do"), printable_of(fields, "to")
    topics = tuple(dict.fromkeys(fields.get("topic", ())))
    if action not in {"resend", "discard"}:
        raise ValueError(f"do: found {action!r}, expected resend or discard")
    if to and (action != "resend" or len(topics) != 1 or to in topics):
        raise ValueError("to: expected it only with resend and exactly one other topic")
    if "+" in to or "#" in to:
        raise ValueError(f"to: found {to!r}, expected a topic without wildcards")
    via = printable_of(fields, "via")
    if via and (action != "resend" or via == printable_of(fields, "uplink")):
        raise ValueError("via: expected it only with resend and another uplink")
    return RefusedRequest(
        action="resend" if action == "resend" else "discard",
        uplink=printable_of(fields, "uplink"),
        topics=topics,
        to=to,
        via=via,
        by=signed_by(who, printable_of(fields, "by")),
        why=printable_of(fields, "why"),
    )
