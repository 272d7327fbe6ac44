"""`/v1/uplinks/refused`: lists, resends or discards the messages that receivers reject.

`GET` lists their topics. `PUT …?do=resend|discard&uplink=NAME&topic=…` needs the control socket or a login.
`GET …/messages` returns their payloads, and is served only on the control socket.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final, Literal, Protocol

import msgspec

from gateway.api.handlers import (
    bad_request,
    configured_service,
    future_from_callbacks,
    not_allowed,
    not_served,
)
from gateway.api.query import audit_name, parameters, printable_parameter
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.pipeline.views.rejected import (
    RejectedActionRequest,
    RejectedActionResult,
    RejectedList,
    RejectedMessagePage,
    ShownTopic,
)

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports
    from gateway.pipeline.delivery.rejected_requests import RejectedRequestHandler

PATH: Final = "/v1/uplinks/refused"
_KEYS: Final = ("do", "uplink", "topic", "to", "via", "host", "why", "by")
_ACTIONS: Final[dict[str, Literal["resend", "discard", "forget"]]] = {
    "resend": "resend",
    "discard": "discard",
    "forget": "forget",
}


class RejectedAction(msgspec.Struct, frozen=True, kw_only=True):
    """A request to resend or discard the rejected messages of an uplink, by default of all topics."""

    do: Literal["resend", "discard", "forget"]
    uplink: str
    topic: str | Annotated[tuple[str, ...], msgspec.Meta(min_length=1)] | msgspec.UnsetType = msgspec.UNSET
    to: str = ""  # another topic to resend to
    via: str = ""  # another uplink to resend through
    host: str = ""  # for `forget`: the Sparkplug host whose waiting values are discarded
    why: str = ""
    # the topics as they were listed; messages that were rejected later are neither discarded nor moved
    shown: Annotated[tuple[ShownTopic, ...], msgspec.Meta(min_length=1)] | msgspec.UnsetType = msgspec.UNSET


class RejectedMessageQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Selects a page of the rejected messages of an uplink, by default of all topics."""

    uplink: str
    topic: str = ""
    after: Annotated[int, msgspec.Meta(ge=-1, le=2**63 - 1)] = -1  # from the previous page


class RejectedMessageSource(Protocol):
    """The uplink service, as the source of rejected messages."""

    def rejected_message_handler(self) -> RejectedRequestHandler:
        """Return the handler of operators' requests about rejected messages."""
        ...


def rejected_message_routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes for rejected messages."""

    def requests(request: Request) -> RejectedRequestHandler:
        uplinks = configured_service(ports, "uplinks", RejectedMessageSource)
        if uplinks is None:
            raise not_served(request)
        return uplinks.rejected_message_handler()

    def change(request: Request) -> asyncio.Future[Response]:
        # Decoding also rejects a topic that is null or an empty list, which must not select all.
        shown = request.json(RejectedAction).shown if request.body else ()
        execute = requests(request).execute
        with bad_request():
            action = parse_request(request.form(without="shown"), who=request.caller.name)
            return future_from_callbacks(partial(execute, msgspec.structs.replace(action, shown=shown or ())))

    async def messages(request: Request) -> Response:
        query = request.fields(RejectedMessageQuery)
        try:
            with bad_request():
                page = await requests(request).messages(query.uplink, query.topic, after=query.after)
        except StorageError as error:
            raise ApiError(503, str(error)) from error
        return json_response(page)

    return (
        Route(
            method="GET",
            path="/uplinks/refused/messages",
            role=Role.ENGINEER,
            handle=messages,
            summary="List the rejected messages of an uplink, each with its payload and reason.",
            served=Listener.SOCKET,
            query=RejectedMessageQuery,
            gives=RejectedMessagePage,
            is_slow=True,
        ),
        Route(
            method="GET",
            path="/uplinks/refused",
            role=Role.VIEWER,
            handle=lambda request: json_response(requests(request).topics()),
            summary="List the topics of the messages that receivers have rejected.",
            served=Listener.API | Listener.V1,
            gives=RejectedList,
        ),
        Route(
            method="PUT",
            path="/uplinks/refused",
            role=Role.ENGINEER,
            handle=change,
            summary="Resend or discard rejected messages, or forget a Sparkplug host.",
            served=Listener.API | Listener.SOCKET,
            body=RejectedAction,
            gives=RejectedActionResult,
            is_slow=True,
        ),
    )


def unmatched_route_error(request: Request) -> ApiError:
    """Return the error for a request for `PATH`, or below it, that matches no route."""
    if request.path != PATH:
        return ApiError(404, f"found {request.path}, expected {PATH}")
    if request.method != "PUT":
        return not_allowed("found another method, expected GET or PUT", "GET, PUT")
    return ApiError(403, "changes are accepted only over the socket `control` in the state directory")


def parse_request(query: str, *, who: str) -> RejectedActionRequest:
    """Parse the query of a `PUT` by the user `who`. Raises `ValueError`."""
    fields = parameters(query, _KEYS, repeated=("topic",))
    action, to = printable_parameter(fields, "do"), printable_parameter(fields, "to")
    topics = tuple(dict.fromkeys(fields.get("topic", ())))
    if action not in _ACTIONS:
        raise ValueError(f"do: found {action!r}, expected resend, discard or forget")
    host = printable_parameter(fields, "host")
    if bool(host) != (action == "forget") or (host and topics):
        raise ValueError("host: expected it with forget, and without topics")
    if to and (action != "resend" or len(topics) != 1 or to in topics):
        raise ValueError("to: expected it only with resend and exactly one other topic")
    if "+" in to or "#" in to:
        raise ValueError(f"to: found {to!r}, expected a topic without wildcards")
    via = printable_parameter(fields, "via")
    if via and (action != "resend" or via == printable_parameter(fields, "uplink")):
        raise ValueError("via: expected it only with resend and another uplink")
    return RejectedActionRequest(
        action=_ACTIONS[action],
        uplink=printable_parameter(fields, "uplink"),
        topics=topics,
        to=to,
        via=via,
        host=host,
        by=audit_name(who, printable_parameter(fields, "by")),
        why=printable_parameter(fields, "why"),
    )
